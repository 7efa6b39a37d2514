/** Deliberate bugs between the log, envelope, oracle and server. `simulateStack` finds most. */
import type { Mutant } from "./mutant.ts";

const LOG_DRIVER = "src/oracle/drivers/log.ts";
const ENVELOPE = "src/envelope/envelope.ts";
const SNAPSHOT = "src/envelope/snapshot.ts";
const GATE = "src/server/leader/gate.ts";
const SERVING = "src/server/requests/serving.ts";
const RAISER = "src/server/leader/limit-raiser.ts";
const CLAIM_RULES = "src/oracle/rules/claims/rules.ts";

export const STACK_MUTANTS: readonly Mutant[] = [
  {
    name: "stack: the epoch of a command is never checked",
    breaks: ["failover"],
    edits: [
      {
        file: LOG_DRIVER,
        find: "this.#log.propose(bytes, { epoch: command.epoch })",
        replace: "this.#log.propose(bytes)",
      },
      {
        file: "src/oracle/rules/machine.ts",
        find: "  if (command.epoch === undefined) return undefined;\n",
        replace:
          "  if (command.epoch !== undefined || entryEpoch !== undefined) return undefined;\n",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a takeover reads and advances the high water in separate steps",
    breaks: ["failover"],
    edits: [
      {
        file: GATE,
        find: '    this.#publish({ type: "not-serving", role: event.role, hint });\n',
        replace:
          '    if (event.role !== "leader") Object.assign(this.#options.driver, { loaded: this.#options.driver.view().highWater });\n    this.#publish({ type: "not-serving", role: event.role, hint });\n',
      },
      {
        file: "src/server/leader/take-over.ts",
        find: "  const { floor, highWater } = outcome;\n",
        replace:
          '  const { highWater } = outcome;\n  const floor = Math.max(1, Number(Reflect.get(driver, "loaded") ?? 0) + 1);\n',
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a takeover stores the wall clock although leases exist",
    breaks: ["lease-duration"],
    edits: [
      {
        file: "src/server/leader/clocks.ts",
        find: "return isClockUsed(recorded) ? recorded.clock : wallMs;",
        replace: "return wallMs;",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: extending the window stores the wall clock",
    breaks: ["lease-duration"],
    edits: [
      { file: "src/server/leader/window.ts", find: "now: leaseClock.now(),", replace: "now," },
    ],
    simulation: "stack",
  },
  {
    name: "stack: the window is served past its end",
    breaks: ["timestamps"],
    edits: [
      {
        file: "src/oracle/rules/allocator.ts",
        find: "if (physicalMs > window.highWater) return",
        replace: "if (physicalMs > window.highWater + 50) return",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a response from memory skips the confirmation of leadership",
    breaks: ["failover"],
    edits: [
      {
        file: GATE,
        find: "const confirmed = await this.#options.driver.confirm(leadership.epoch, options);",
        replace: "const confirmed = await Promise.resolve(true);",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a confirmation that began before the request is reused",
    breaks: ["failover"],
    edits: [
      {
        file: LOG_DRIVER,
        find: "return (await this.#log.confirm(epoch)) && applied;",
        replace: `const before: Promise<boolean> | undefined = Reflect.get(this, "asked");
    if (before !== undefined) return (await before) && applied;
    const asked = this.#log.confirm(epoch).finally(() => Reflect.deleteProperty(this, "asked"));
    Reflect.set(this, "asked", asked);
    return (await asked) && applied;`,
      },
    ],
    tests: ["test/unit/oracle/drivers/log-driver.test.ts"],
  },
  {
    name: "stack: a block is read from a state that later commands have changed",
    breaks: ["sequences"],
    edits: [
      {
        file: LOG_DRIVER,
        find: '    return outcome.type === "fenced" ? outcome : { type: "applied", outcome };\n',
        replace: `    if (outcome.type === "sequence" && command.type === "sequence") {
      const next = (key: string): bigint => this.#machine.state.sequence(key)?.next ?? 0n;
      const groups = outcome.groups.map((group, at) =>
        group.type === "refused" ? group : { ...group, starts: (command.groups[at] ?? []).map(({ key, count }) => next(key) - BigInt(count)) },
      );
      return { type: "applied", outcome: { ...outcome, groups } };
    }
    return outcome.type === "fenced" ? outcome : { type: "applied", outcome };
`,
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a snapshot omits a machine",
    isFundamental: true,
    breaks: ["one-snapshot"],
    edits: [
      {
        file: SNAPSHOT,
        find: "const views = [...machines].map(",
        replace: "const views = [...machines].slice(0, 1).map(",
      },
      {
        file: SNAPSHOT,
        find: "const channels = [...machines.keys()];",
        replace: "const channels = [...machines.keys()].slice(0, 1);",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: the machines of a snapshot are captured at different times",
    breaks: ["one-snapshot"],
    edits: [
      {
        file: SNAPSHOT,
        find: "    chunks: () => {\n",
        replace:
          "    chunks: () => {\n      views.splice(1, 9, ...[...machines.values()].slice(1).map((machine) => machine.capture()));\n",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a compound entry takes its numbers before the application agrees",
    breaks: ["atomic-entry"],
    edits: [
      {
        file: ENVELOPE,
        find: "    if (refusal !== undefined) return refuse(leading.length, refusal);\n",
        replace:
          '    if (refusal !== undefined) close((draft) => draft.commit());\n    if (refusal !== undefined) return { type: "refused", part: leading.length, result: refusal };\n',
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: the frontier is read without confirming the leadership",
    breaks: ["safe-frontier", "failover"],
    edits: [
      {
        file: SERVING,
        find: `    return leadership === undefined || "type" in leadership
      ? undefined
      : { physicalMs: this.#driver.view().frontier, epoch: leadership.epoch };`,
        replace:
          "    const { leadership: own } = this.#gate;\n    return leadership === null || own === undefined ? undefined : { physicalMs: this.#driver.view().frontier, epoch: own.epoch };",
      },
      {
        file: GATE,
        find: "    this.#leadership?.window.close();\n    this.#leadership = undefined;\n",
        replace:
          '    this.#leadership?.window.close();\n    if (event.role === "leader") this.#leadership = undefined;\n',
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a leader reads its applied state although other nodes have exposed a later one",
    breaks: ["safe-frontier", "failover"],
    edits: [
      {
        file: LOG_DRIVER,
        find: "const applied = view ? this.#isApplied() : true;",
        replace: "const applied = view || true;",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: sequences are read without confirming the leadership",
    breaks: ["failover"],
    edits: [
      {
        file: SERVING,
        find: '    if (leadership !== undefined && "type" in leadership) return notApplied(leadership, "");\n',
        replace:
          '    if (leadership !== undefined && "type" in leadership) return notApplied(leadership, "");\n    if (this.#gate.leadership !== undefined) return ok({ view: this.#driver.view(), epoch: this.#gate.leadership.epoch });\n',
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: timestamps name an older leadership than theirs",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/requests/timestamp-batcher.ts",
        find: "request.granted(taken.value, leadership);",
        replace: `const { counters } = this.#gate;
      request.granted(taken.value, Object.assign(counters, { leadership, ...counters }).leadership);`,
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a deposed leader reports a proposal as fenced although its successor decided it",
    breaks: ["one-block", "failover"],
    edits: [
      {
        file: LOG_DRIVER,
        find: '    if (proposed.type !== "applied") return proposed;\n',
        replace:
          '    if (proposed.type !== "applied") return proposed;\n    if (Reflect.get(this, "leads") !== command.epoch) return { type: "fenced" };\n',
      },
      {
        file: LOG_DRIVER,
        find: "yield this.#withEndpoint(leadership);",
        replace:
          '{\n        Reflect.set(this, "leads", leadership.role === "leader" ? leadership.epoch : undefined);\n        yield this.#withEndpoint(leadership);\n      }',
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: leases end 20 ms early",
    breaks: ["lease-duration"],
    edits: [
      {
        file: "src/oracle/rules/lease.ts",
        find: "return state.clock >= lease.expiresAtMs;",
        replace: "return state.clock + 20 >= lease.expiresAtMs;",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: limits are raised before every member supports the command",
    edits: [
      {
        file: RAISER,
        find: "this.#obstacle() === undefined",
        replace: "this.#parts.driver.membersWithoutFormat !== undefined",
      },
      {
        file: LOG_DRIVER,
        find: "    if (format === 1) return undefined;\n",
        replace: "    if (format < 3) return undefined;\n",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a claim is granted but not stored",
    breaks: ["claims"],
    edits: [
      {
        file: CLAIM_RULES,
        find: '    draft.change({ type: "claim", key, name, claim });\n',
        replace: "    void claim;\n",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: the response to a session's request is not stored",
    breaks: ["one-block"],
    edits: [
      {
        file: CLAIM_RULES,
        find: '  draft.change({ type: "session-answer", id, serial, outcome });\n',
        replace: "",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: dropping a claim does not raise `forgotten`",
    breaks: ["claims"],
    edits: [
      {
        file: CLAIM_RULES,
        find: "if (forgottenMs > claims.forgottenMs) {",
        replace: "if (forgottenMs < claims.forgottenMs) {",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a takeover stores the wall clock although claims expire by the stored clock",
    breaks: ["claims"],
    edits: [
      {
        file: "src/server/leader/clocks.ts",
        find: "  return leaseCount > 0 || forgets ||",
        replace: "  return leaseCount > 0 || (forgets && leaseCount > 0) ||",
      },
    ],
    tests: ["test/unit/server/claims.test.ts"],
  },
  {
    name: "stack: a claim is accepted before every member supports the command",
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: "    if (members.length === 0) return undefined;\n",
        replace: "    if (members.length >= 0) return undefined;\n",
      },
      {
        file: LOG_DRIVER,
        find: "    if (format === 1) return undefined;\n",
        replace: "    if (format !== 2) return undefined;\n",
      },
    ],
    simulation: "stack",
  },
  {
    name: "D4: a replaced leader's proposals stay open until their slots are decided",
    edits: [
      {
        file: "src/paxos/core/roles.ts",
        find: "dropOvertaken(replica, log.originAt(through));",
        replace: "",
      },
    ],
    tests: ["test/sim/paxos/scenarios.test.ts"],
  },
  {
    name: "S1: a chunk is read again while the disk is reading it",
    edits: [
      {
        file: "src/paxos/turn/snapshot-server.ts",
        find: "serving.reads.has(position)",
        replace: "false",
      },
    ],
    tests: ["test/unit/paxos/snapshots/snapshot-server.test.ts"],
  },
];

/**
 * Deliberate bugs at the seams of the whole stack: between log, envelope, oracle and server. Each
 * must be found by seeds of `simulateStack`: where two rules guard against one bug, both are taken
 * away.
 */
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
    name: "stack: the epoch of a command is looked at by nobody",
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
    name: "stack: a take-over is a load and an advance",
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
    name: "stack: a take-over puts the wall clock on record, though there are leases",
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
    name: "stack: the wall clock goes on record when the window is extended",
    edits: [
      { file: "src/server/leader/window.ts", find: "now: leaseClock.now(),", replace: "now," },
    ],
    simulation: "stack",
  },
  {
    name: "stack: the window is served past its end",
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
    name: "stack: nobody is asked who leads before an answer from memory",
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
    name: "stack: a confirmation that began before the question answers it",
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
    simulation: "stack",
  },
  {
    name: "stack: what a sequence granted is read from the state, where others have gone on",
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
    name: "stack: the snapshot has one half",
    edits: [
      {
        file: SNAPSHOT,
        find: "const views = [...machines.values()].map(",
        replace: "const views = [...machines.values()].slice(0, 1).map(",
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
    name: "stack: the halves of a snapshot are captured one after the other",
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
    name: "stack: the lease table of a reign that may be over tells the frontier",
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
    name: "stack: a leader shows what it has applied, though others have shown more",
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
    name: "stack: sequences are read in a reign that may be over",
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
    name: "stack: what a deposed leader had proposed is told as fenced, though its successor has decided it",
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
    name: "stack: limits are raised though a member has not said that it reads the command",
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
    name: "stack: a claim is granted without a record of it",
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
    name: "stack: a request of a session is granted without a record of it",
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
    name: "stack: claims are dropped, and new ones of their time are granted",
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
    name: "stack: a take-over puts the wall clock on record, though claims end by that on record",
    edits: [
      {
        file: "src/server/leader/clocks.ts",
        find: "  return leaseCount > 0 || forgets ||",
        replace: "  return leaseCount > 0 || (forgets && leaseCount > 0) ||",
      },
    ],
    simulation: "stack",
  },
  {
    name: "stack: a claim is accepted though a member has not said that it reads the command",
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
];

/**
 * Deliberate bugs in how servers respond and clients retry during a failover. Failures at the
 * failpoints must reveal each one on real processes too.
 */
import type { Edit, Mutant } from "./mutant.ts";
import { ANSWERED_EARLY } from "./oracle.ts";

const PROPERTY = ["test/sim/server/failover.property.test.ts"] as const;
/** Pauses leaders until they are replaced, so that they resume with requests in their sockets. */
const FROZEN = Array.from(
  { length: 12 },
  (_, index) => `leader:server/request=delay:${1_600 + 550 * (index % 3)}ms@${1 + index}`,
).join(" ");

/** A session makes every retry safe. Only the simulation has clients that cannot open one. */
const WITHOUT_SESSIONS: Edit = {
  file: "src/client/sequences/sessions.ts",
  find: "session = await this.#open(left);",
  replace: "",
};

export const FAILOVER_MUTANTS: readonly Mutant[] = [
  {
    name: 'failover: "not serving" is announced before the window is closed',
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "    this.#leadership?.window.close();\n    this.#leadership = undefined;\n",
        replace: `    const leadership = this.#leadership;
    void this.#timers.wait(2_000, new AbortController().signal).then(() => {
      leadership?.window.close();
      if (this.#leadership === leadership) this.#leadership = undefined;
    });
`,
      },
      {
        file: "src/server/leader/gate.ts",
        find: "const confirmed = await this.#options.driver.confirm(leadership.epoch, options);",
        replace:
          "const confirmed = this.#announced === undefined || (await this.#options.driver.confirm(leadership.epoch, options));",
      },
    ],
    tests: PROPERTY,
    failures: FROZEN,
  },
  {
    name: "failover: the result of a takeover is reused in the next epoch",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "const result = await takeOver({",
        replace: "const result = this.#takenOver ?? await takeOver({",
      },
      {
        file: "src/server/leader/gate.ts",
        find: `      if (result.type === "taken-over") return`,
        replace: `      if (result.type === "taken-over") this.#takenOver = result;
      if (result.type === "taken-over") return`,
      },
      {
        file: "src/server/leader/gate.ts",
        find: "  #acceptClockJump: boolean;\n",
        replace: `  #acceptClockJump: boolean;
  #takenOver: TakeOverResult | undefined;
`,
      },
    ],
    tests: PROPERTY,
    // The mutant stops serving, which makes each further failure slow.
    failures: FROZEN.split(" ").slice(0, 4).join(" "),
  },
  {
    name: "failover: a timestamp is granted without confirming the leadership",
    breaks: ["failover"],
    edits: [
      {
        file: "src/server/leader/gate.ts",
        find: "const confirmed = await this.#options.driver.confirm(leadership.epoch, options);",
        replace:
          "const confirmed = options === undefined || (await this.#options.driver.confirm(leadership.epoch, options));",
      },
    ],
    tests: PROPERTY,
    failures: FROZEN,
  },
  {
    name: "failover: a block is answered before its flush",
    breaks: ["durability", "failover"],
    edits: [ANSWERED_EARLY],
    tests: PROPERTY,
    failures:
      "single:journal/before-write=stall@2 single:journal/before-write=stall@3 single:journal/before-write=kill@2 single:journal/before-write=stall@4",
  },
  {
    name: "failover: a new leader starts from its clock and ignores the high water",
    breaks: ["timestamps", "failover"],
    edits: [
      {
        file: "src/server/leader/take-over.ts",
        find: "  const { floor, highWater } = outcome;\n",
        replace:
          "  const { highWater } = outcome;\n  const floor = Math.min(highWater, asked.wallMs);\n",
      },
    ],
    tests: PROPERTY,
    failures:
      "leader:server/after-sequence=kill@3 leader:server/before-sequence=kill@2 leader:server/request=kill@2 leader:server/request=kill@3",
  },
  {
    name: "failover: a client retries a block request that received no response",
    breaks: ["one-block", "failover"],
    edits: [
      {
        file: "src/client/routing/verdict.ts",
        find: `getSeq: "once",`,
        replace: `getSeq: "repeatable",`,
      },
      {
        file: "src/client/routing/verdict.ts",
        find: `getSeqBatch: "once",`,
        replace: `getSeqBatch: "repeatable",`,
      },
    ],
    tests: PROPERTY,
    failures:
      "leader:server/before-answer=drop@20% leader:server/after-sequence=kill@3 leader:server/after-sequence=kill@2",
    editsOnNodes: [WITHOUT_SESSIONS],
  },
  {
    name: "failover: a request that was lost with its connection counts as unsent",
    breaks: ["one-block", "failover"],
    edits: [
      {
        file: "src/client/connection/grpc-transport.ts",
        find: "sent: true, reason,",
        replace: "sent: false, reason,",
      },
    ],
    tests: PROPERTY,
    failures:
      "leader:server/after-sequence=kill@3 leader:server/after-sequence=kill@2 leader:log/after-apply=kill@2",
    editsOnNodes: [WITHOUT_SESSIONS],
  },
  {
    name: "failover: the frontier is read without confirming the leadership",
    breaks: ["safe-frontier", "failover"],
    edits: [
      {
        file: "src/server/requests/serving.ts",
        find: `    const leadership = await this.#pending.run(() => this.#gate.confirmed({ view: true }));
    return leadership === undefined || "type" in leadership
      ? undefined
      : { physicalMs`,
        replace: `    const leadership = await this.#pending.run(async () => this.#gate.leadership);
    return leadership === undefined || "type" in leadership
      ? undefined
      : { physicalMs`,
      },
    ],
    tests: PROPERTY,
    failures: FROZEN,
  },
  {
    name: 'failover: a request with an unknown outcome is refused as "not leader"',
    breaks: ["one-block", "failover"],
    edits: [
      {
        file: "src/server/shared/answer.ts",
        find: `  if (submitted.type === "unknown") {`,
        replace: `  if (submitted.type === "unknown" && submitted.reason === "closed") return notLeader();
  if (submitted.type === "unknown") {`,
      },
    ],
    // The property finds it only in some runs.
    tests: ["test/unit/server/unknown-outcomes.test.ts"],
    failures:
      "leader:log/after-write=throw@2 leader:log/after-write=error@3 leader:log/after-write=throw@1 leader:log/after-write=error@2",
    editsOnNodes: [WITHOUT_SESSIONS],
  },
  {
    name: 'failover: a request that the log did not decide in time is refused as "not leader"',
    breaks: ["one-block", "failover"],
    edits: [
      {
        file: "src/server/requests/batcher.ts",
        find: "    const submitted = await this.#parts.driver.submit(command);",
        replace: `    const late = this.#parts.timers.wait(300, new AbortController().signal).then(() => ({ type: "not-applied", reason: "not-leader" }) as const);
    const submitted = await Promise.race([late, this.#parts.driver.submit(command)]);`,
      },
    ],
    tests: PROPERTY,
    failures:
      "leader:log/before-write=delay:600ms@20% leader:server/before-sequence=delay:100ms leader:log/before-write=delay:600ms@20%",
    editsOnNodes: [WITHOUT_SESSIONS],
  },
];

/** Deliberate bugs in when a witness is appended, and in what waits for one. */
import type { Mutant } from "./mutant.ts";

const TIMING = ["test/unit/envelope/witness/timing.test.ts"] as const;
const ENTRY = ["test/unit/envelope/witness/entry.test.ts"] as const;
const PROTECTION = ["test/sim/envelope/protection.test.ts"] as const;
const SCENARIOS = ["test/sim/paxos/scenarios.test.ts"] as const;
const CLOSING = ["test/unit/app/closing-witness.test.ts"] as const;

const DRAIN = "src/paxos/turn/drain.ts";
const TURN = "src/paxos/turn/turn.ts";
const VERDICTS = "src/envelope/verdicts.ts";
const WITNESSES = "src/paxos/turn/witnesses.ts";

export const WITNESS_MUTANTS: readonly Mutant[] = [
  {
    name: "witness: a witness follows every entry",
    edits: [
      { file: WITNESSES, find: "if (through === newest) this.restartInterval();", replace: "" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a burst waits for the end of the interval",
    edits: [{ file: WITNESSES, find: " && !isLast && !isFull)", replace: " && !isLast)" }],
    tests: TIMING,
  },
  {
    name: "witness: a refused witness is not proposed again",
    breaks: ["witness"],
    edits: [{ file: TURN, find: "this.#witnesses.onRefused();", replace: "void 0;" }],
    tests: TIMING,
  },
  {
    name: "witness: a witness queues behind the callers' proposals",
    breaks: ["witness"],
    edits: [
      {
        file: TURN,
        find: 'inputs.unshift({ type: "propose"',
        replace: 'inputs.push({ type: "propose"',
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a witness ignores the limit on an entry's size",
    breaks: ["witness"],
    edits: [
      {
        file: WITNESSES,
        find: "(this.#proposedThrough, maxBytes)",
        replace: "(this.#proposedThrough, 1e9)",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: close() does not drain",
    breaks: ["witness"],
    edits: [
      {
        file: "src/paxos/node/runtime.ts",
        find: "    if (this.turn.isDrained) return undefined;\n",
        replace: "    return undefined;\n",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a transfer does not drain",
    breaks: ["witness"],
    edits: [
      {
        file: TURN,
        find: "this.#heldTransfers.length === 0 || !this.isDrained",
        replace: "this.#heldTransfers.length === 0",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a drain waits for the end of the interval",
    edits: [{ file: WITNESSES, find: " && !isLast && !isFull)", replace: " && !isFull)" }],
    tests: TIMING,
  },
  {
    name: "witness: a periodic witness lets closing followers leave early",
    breaks: ["witness"],
    edits: [{ file: DRAIN, find: "context.witnesses.restartInterval();", replace: "" }],
    tests: TIMING,
  },
  {
    name: "witness: a follower closes without waiting",
    breaks: ["witness"],
    edits: [
      { file: DRAIN, find: "if (!witnesses.isFollowing) return true;", replace: "return true;" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a follower closes before it has applied a compound entry",
    breaks: ["witness"],
    edits: [{ file: DRAIN, find: " && !this.#hasUnappliedEntry(this.#through)", replace: "" }],
    tests: TIMING,
  },
  {
    name: "witness: a follower without a leader waits to close",
    edits: [{ file: DRAIN, find: "if (!witnesses.isFollowing) return true;", replace: "" }],
    tests: TIMING,
  },
  {
    name: "witness: a drain has no time limit",
    edits: [
      { file: DRAIN, find: "if (this.#ticks >= witnesses.waitTicks) return true;", replace: "" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a drain ends although the leader makes progress",
    breaks: ["witness"],
    edits: [
      {
        file: DRAIN,
        find: "hasProgressed && replica.leading !== undefined ? 0 : this.#ticks + 1",
        replace: "this.#ticks + 1",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a start does not read its undecided witnesses",
    breaks: ["witness"],
    edits: [{ file: TURN, find: "this.#witnesses.readAheadOnce();", replace: "" }],
    tests: TIMING,
  },
  {
    name: "witness: an offline command does not read undecided witnesses",
    breaks: ["witness"],
    edits: [
      {
        file: "src/recovery/state/stopped-node.ts",
        find: "verdicts?.oldestUnconfirmed !== undefined",
        replace: "false",
      },
    ],
    tests: ["test/unit/recovery/stopped-state.test.ts"],
  },
  {
    name: "witness: the leader's snapshot waits for its own witness",
    edits: [
      {
        file: WITNESSES,
        find: " || this.#epoch === this.#ownEpoch) return false",
        replace: ") return false",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a scheduled snapshot stops waiting without a leader",
    breaks: ["witness"],
    edits: [{ file: WITNESSES, find: "if (this.#isInStep) this.#waited", replace: "this.#waited" }],
    tests: TIMING,
  },
  {
    name: "witness: a snapshot is taken at a stop without a leader",
    breaks: ["witness"],
    edits: [
      {
        file: TURN,
        find: "if (this.isWitnessOutOfReach) return false;",
        replace: "",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a snapshot for a low disk waits for a leader",
    edits: [
      {
        file: TURN,
        find: "isAwaited(at, this.#snapshots.isNeededByReplica)",
        replace: "isAwaited(at)",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a snapshot waits indefinitely under a leader without witnesses",
    edits: [
      { file: WITNESSES, find: "if (this.#isInStep) this.#waited.ticksInStep += 1;", replace: "" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: no snapshot covers the entries without a witness",
    breaks: ["witness"],
    edits: [
      { file: WITNESSES, find: "slot(isFinal ? unwitnessedThrough : 0)", replace: "slot(0)" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a snapshot covers such entries before a later one is answered",
    breaks: ["witness"],
    edits: [
      {
        file: WITNESSES,
        find: "slot(isFinal ? unwitnessedThrough : 0)",
        replace: "slot(unwitnessedThrough)",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a node continues with other numbers",
    breaks: ["witness"],
    edits: [{ file: VERDICTS, find: "own.numbers !== leaders.numbers", replace: "false" }],
    tests: ENTRY,
  },
  {
    name: "witness: unverifiedThrough excuses every entry",
    breaks: ["witness"],
    edits: [
      {
        file: VERDICTS,
        find: "slot > Math.max(...channels.map(this.#readUnverifiedThrough))",
        replace: "Math.max(...channels.map(this.#readUnverifiedThrough)) === 0",
      },
    ],
    tests: ENTRY,
  },
  {
    name: "witness: a caller can propose a witness",
    breaks: ["witness"],
    edits: [
      {
        file: "src/envelope/envelope.ts",
        find: "if (sharesLastChannel(parts)) return",
        replace: "if (false) return",
      },
    ],
    tests: ENTRY,
  },
  {
    name: "witness: a plain entry is not compared",
    breaks: ["witness"],
    edits: [
      {
        file: VERDICTS,
        find: "if (isPlain(own)) this.#comparePlain(own, leaders);",
        replace: "if (isPlain(own)) void 0;",
      },
    ],
    tests: ENTRY,
  },
  {
    name: "witness: another result alone stops a node",
    edits: [
      { file: VERDICTS, find: "if (here.isRefused === there.isRefused) return;", replace: "" },
    ],
    tests: ENTRY,
  },
  {
    name: "witness: a rule that moves into check stops a node",
    edits: [
      {
        file: VERDICTS,
        find: "here.resultHash === there.resultHash",
        replace: "own.numbers === leaders.numbers",
      },
    ],
    tests: ENTRY,
  },
  {
    name: "witness: a drain does not wait for a plain entry in flight",
    breaks: ["witness"],
    edits: [
      { file: VERDICTS, find: "if (!this.hasChecks) return false;", replace: "return false;" },
    ],
    tests: TIMING,
  },
  {
    name: "witness: each witness of 0.11.0 causes a snapshot",
    edits: [
      {
        file: VERDICTS,
        find: "if (isPlain(own)) this.#omittedThrough",
        replace: "if (false) this.#omittedThrough",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: no snapshot covers the plain entries of 0.11.0",
    breaks: ["witness"],
    edits: [
      {
        file: VERDICTS,
        find: "Math.max(this.unwitnessedThrough, this.#omittedThrough)",
        replace: "this.unwitnessedThrough",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a fetch returns protected entries",
    breaks: ["witness"],
    edits: [
      { file: "src/paxos/core/catchup.ts", find: " || isWithheld(replica, m.after)", replace: "" },
    ],
    tests: PROTECTION,
  },
  {
    name: "witness: a sync has protected entries",
    breaks: ["witness"],
    edits: [
      {
        file: "src/paxos/core/withholding.ts",
        find: " && !isWithheld(replica, after)",
        replace: "",
      },
    ],
    tests: PROTECTION,
  },
  {
    name: "witness: a restart forgets that a snapshot protects",
    breaks: ["witness"],
    edits: [
      {
        file: TURN,
        find: "if (snapshot !== undefined) this.#protectRestored(snapshot);",
        replace: "",
      },
    ],
    tests: PROTECTION,
  },
  {
    name: "witness: every snapshot withholds its entries",
    edits: [
      {
        file: "src/paxos/core/withholding.ts",
        find: "after < snapshots.protectedThrough && ",
        replace: "snapshots.protectedThrough > 0 && ",
      },
    ],
    tests: PROTECTION,
  },
  {
    name: "witness: the closing snapshot waits for an election",
    edits: [
      {
        file: "src/app/node/life-cycle.ts",
        find: "needsLeader: true",
        replace: "needsLeader: false",
      },
    ],
    tests: CLOSING,
  },
  {
    name: "witness: a long election timeout extends close()",
    edits: [
      {
        file: "src/app/node/life-cycle.ts",
        find: "() => log.abandonDrain()",
        replace: "() => undefined",
      },
    ],
    tests: CLOSING,
  },
  {
    name: "witness: a fault during close() is ignored",
    edits: [
      {
        file: "src/paxos/node/lifecycle.ts",
        find: "onFault: (fault) => this.#fail(fault)",
        replace: "onFault: (fault) => this.#onStartFault(fault)",
      },
    ],
    tests: TIMING,
  },
  {
    name: "witness: a promise has protected entries",
    breaks: ["witness"],
    edits: [
      {
        file: "src/paxos/core/durable-replies.ts",
        find: "!canSendFromMemory(replica, after)",
        replace: "after + 1 < log.cachedFrom",
      },
    ],
    tests: SCENARIOS,
  },
  {
    name: "witness: a candidate fetches protected entries as a tail",
    breaks: ["witness"],
    edits: [
      {
        file: "src/paxos/core/catchup.ts",
        find: "!canSendFromMemory(replica, m.after)",
        replace: "m.after + 1 < log.cachedFrom",
      },
    ],
    tests: SCENARIOS,
  },
];

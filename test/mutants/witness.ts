/** Deliberate bugs in when a witness is appended, and in what waits for one. */
import type { Mutant } from "./mutant.ts";

const TIMING = ["test/unit/envelope/witness/timing.test.ts"] as const;
const ENTRY = ["test/unit/envelope/witness/entry.test.ts"] as const;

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
        find: "if (!witnesses.isFollowing && witnesses.isAwaited(this.appliedThrough)) return false;",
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
    name: "witness: a reused oracle causes only a warning",
    breaks: ["witness"],
    edits: [{ file: VERDICTS, find: "if (!hasUnverifiedPast) {", replace: "if (false) {" }],
    tests: ENTRY,
  },
  {
    name: "witness: unverifiedThrough excuses every entry",
    breaks: ["witness"],
    edits: [
      {
        file: VERDICTS,
        find: "slot > this.#findUnverifiedThrough(channels)",
        replace: "this.#findUnverifiedThrough(channels) === 0",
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
];

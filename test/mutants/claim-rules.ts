import type { Mutant } from "./mutant.ts";

const rules = ["test/unit/app/claims/rules.test.ts"] as const;
const sweep = ["test/unit/app/claims/sweep.test.ts"] as const;
const members = ["test/unit/app/claims/members.test.ts"] as const;
const formats = ["test/unit/app/claims/formats.test.ts"] as const;

export const CLAIM_RULE_MUTANTS: readonly Mutant[] = [
  {
    name: "a claim is shared by all users",
    edits: [
      { file: "src/app/calls/claims.ts", find: "describeValue(user) + claim", replace: "claim" },
    ],
    tests: rules,
  },
  {
    name: "a claim's input is not compared",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/claims.ts",
        find: "if (answer.request !== request) return DIFFERS;",
        replace: "",
      },
    ],
    tests: rules,
  },
  {
    name: "a claim depends on the order of its input's fields",
    edits: [
      { file: "src/app/calls/claims.ts", find: "[...copy.keys()].sort()", replace: "copy.keys()" },
    ],
    tests: rules,
  },
  {
    name: "a claim is unknown to the round after it while in flight",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "this.#claims.add(claimed);\n        growth",
        replace: "growth",
      },
    ],
    tests: rules,
  },
  {
    name: "a claim does not count towards the limit of the state",
    edits: [
      {
        file: "src/machine/fork.ts",
        find: "if (claimed !== undefined) growth += sizeOfClaim(claimed);",
        replace: "",
      },
    ],
    tests: rules,
  },
  {
    name: "a claim frees its memory in a migration",
    edits: [
      {
        file: "src/app/leader/rounds.ts",
        find: "[FEED_TABLE, CLAIMS_TABLE, ",
        replace: "[FEED_TABLE, ",
      },
    ],
    tests: rules,
  },
  {
    name: "a claim reaches consumers as a row",
    breaks: ["consumers"],
    edits: [
      {
        file: "src/machine/tables/writes.ts",
        find: "decodeAllWrites(writes, measureClaim(writes))",
        replace: "decodeAllWrites(writes)",
      },
    ],
    tests: rules,
  },
  {
    name: "a claim without other writes has a format without claims",
    edits: [
      {
        file: "src/machine/feed.ts",
        find: "? SILENT_CLAIM_FORMAT : 5",
        replace: "? SILENT_FORMAT : 5",
      },
    ],
    tests: formats,
  },
  {
    name: "the active commands lack the mark for claims",
    edits: [
      {
        file: "src/machine/format-marks.ts",
        find: "[...commands, CLAIMS_MARK]",
        replace: "commands",
      },
    ],
    tests: members,
  },
  {
    name: "a claim's age counts from a slow clock",
    breaks: ["commands"],
    edits: [
      {
        file: "src/machine/claims.ts",
        find: "timestampMs: physicalMsOf(timestamp)",
        replace: "timestampMs: nowMs",
      },
    ],
    tests: sweep,
  },
  {
    name: "a claim is deleted together with its result",
    breaks: ["commands"],
    edits: [
      {
        file: "src/app/leader/claim-sweep.ts",
        find: "row: claimRowCodec.encode({ timestampMs })",
        replace: "row: undefined",
      },
    ],
    tests: sweep,
  },
  {
    name: "a claim's result stays until the date of a fast clock",
    breaks: ["erasure"],
    edits: [{ file: "src/app/leader/claim-sweep.ts", find: " && !isMisdated", replace: "" }],
    tests: sweep,
  },
  {
    name: "a claim on a host's log never expires",
    edits: [
      {
        file: "src/app/embedded/rounds.ts",
        find: "claimMs: machine.definition.keepClaimsDays * DAY_MS,",
        replace: "",
      },
    ],
    tests: sweep,
  },
  {
    name: "a claim of a retired machine keeps its result",
    breaks: ["erasure"],
    edits: [{ file: "src/app/erasure/eraser.ts", find: "resultMs: schedule.feedMs,", replace: "" }],
    tests: sweep,
  },
  {
    name: "a claim's late result is not reported",
    breaks: ["erasure"],
    edits: [{ file: "src/app/erasure/eraser.ts", find: "claims.check(clock());", replace: "" }],
    tests: sweep,
  },
  {
    name: "a claim sweep is not paced by the number of claims",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/leader/claim-sweep.ts",
        find: "Math.min(Math.max(ms, INTERVAL_MS.min), INTERVAL_MS.max)",
        replace: "INTERVAL_MS.max",
      },
    ],
    tests: sweep,
  },
  {
    name: "a claim sweep waits although it has a backlog",
    edits: [
      {
        file: "src/app/leader/claim-sweep.ts",
        find: "due.length >= BACKLOG_CLAIMS ? 0 : this.#intervalMs",
        replace: "this.#intervalMs",
      },
    ],
    tests: sweep,
  },
  {
    name: "a claim sweep begins at the same key in every process",
    breaks: ["erasure"],
    edits: [
      {
        file: "src/app/leader/claim-sweep.ts",
        find: 'Buffer.of(random() * 256, random() * 256).toString("base64url")',
        replace: '""',
      },
    ],
    tests: sweep,
  },
];

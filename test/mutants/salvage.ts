import type { Mutant } from "./mutant.ts";

const CHECKS = "src/recovery/host-log/record-checks.ts";
const SALVAGE = "src/recovery/host-log/salvage.ts";
const OMITTED = "src/recovery/host-log/omitted-commands.ts";
const REPLAY = "src/recovery/host-log/replay.ts";
const RULES = ["test/unit/recovery/salvage.test.ts"] as const;
const WARNINGS = ["test/unit/recovery/disproved-values.test.ts"] as const;

export const SALVAGE_MUTANTS: readonly Mutant[] = [
  {
    name: "a salvage trusts a record that had no effect",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: "!takesEffect(record, { epoch: this.#epoch, leader: this.#leader })",
        replace: 'body.type === "marker"',
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage passes an unknown epoch",
    breaks: ["embedded"],
    edits: [{ file: CHECKS, find: "if (this.#namesUnknownEpoch(record))", replace: "if (false)" }],
    tests: RULES,
  },
  {
    name: "a salvage stops only at the record that reveals a missing bid",
    breaks: ["embedded"],
    edits: [{ file: CHECKS, find: "Math.min(seen.epoch, position)", replace: "position" }],
    tests: RULES,
  },
  {
    name: "a salvage misses a bid behind a later one",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: "seen.epoch > this.#state.epoch && !this.#bids.has(seen.epoch)",
        replace: "seen.epoch > this.#epoch",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage passes a missing record",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: "return !followsBid || listCommands(record).some(isEffectsFrame);",
        replace: "return listCommands(record).some(isEffectsFrame);",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage lets a round skip serials after a bid",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: "!followsBid || listCommands(record).some(isEffectsFrame)",
        replace: "!followsBid",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage stops at a bid that arrived late",
    edits: [
      {
        file: CHECKS,
        find: "const followsBid = this.#leader?.position === this.#epoch;",
        replace: "const followsBid = false;",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage believes a defeated bid",
    edits: [{ file: CHECKS, find: " || this.#disputesBid(record)", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage accepts another writer under a reused epoch",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: 'body.type === "commands" && writer !== this.#leader?.writer',
        replace: "false",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage accepts a record at a position that its writer had read",
    breaks: ["embedded"],
    edits: [{ file: CHECKS, find: "if (seen.position >= position) return true;", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage reports rounds after an alarm as lost",
    edits: [{ file: CHECKS, find: "this.#hasEnded || ", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage passes a later generation",
    breaks: ["embedded"],
    edits: [{ file: CHECKS, find: "parseGeneration(record) > generation || ", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage stops at an earlier generation",
    edits: [{ file: CHECKS, find: "own < generation || ", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage stops at a copy of the last seal",
    edits: [{ file: CHECKS, find: "own === generation && isSeal(record)", replace: "false" }],
    tests: RULES,
  },
  {
    name: "a salvage needs no proof of the history",
    breaks: ["embedded"],
    edits: [{ file: CHECKS, find: "isContinued || state.epoch === 0", replace: "true" }],
    tests: RULES,
  },
  {
    name: "a salvage needs a proof before the first leader",
    edits: [{ file: CHECKS, find: " || state.epoch === 0", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage takes a later copy of the leader's last record as proof",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: "position === leader?.position && writer === leader.writer",
        replace: "writer === leader?.writer",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage takes any record in the leader's last position as proof",
    breaks: ["embedded"],
    edits: [
      {
        file: CHECKS,
        find: " && writer === leader.writer && serial === leader.serial",
        replace: "",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage ignores the leader's last record",
    edits: [
      { file: CHECKS, find: "history.onIncludedRecord(record, position);", replace: "continue;" },
    ],
    tests: RULES,
  },
  {
    name: "a salvage ignores the leader's next serial as proof",
    edits: [{ file: CHECKS, find: "this.#isSame ||= this.#isNextOfLeader(record);", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage applies hand-written commands",
    breaks: ["embedded"],
    edits: [{ file: SALVAGE, find: "if (isEffectsFrame(entry))", replace: "if (true)" }],
    tests: RULES,
  },
  {
    name: "a salvage continues after a doubtful round",
    breaks: ["embedded"],
    edits: [{ file: SALVAGE, find: "isInDoubt ||= ", replace: "isInDoubt = " }],
    tests: RULES,
  },
  {
    name: "a salvage stops only the machine whose round conflicts",
    breaks: ["embedded"],
    edits: [{ file: SALVAGE, find: "isInDoubt ||= ", replace: "isInDoubt ||= !isVoid && " }],
    tests: RULES,
  },
  {
    name: "a salvage does not name the hand-written machines",
    edits: [{ file: SALVAGE, find: "[...omitted.machines]", replace: "[]" }],
    tests: RULES,
  },
  {
    name: "a salvage counts a void attempt as a lost round",
    edits: [
      {
        file: SALVAGE,
        find: "if (part.base <= (this.#bases.get(key) ?? -1)) continue;",
        replace: "",
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage ignores a shared sequence",
    breaks: ["embedded"],
    edits: [
      { file: OMITTED, find: "keys.some((key) => this.#uncertain.has(key)) || ", replace: "" },
    ],
    tests: RULES,
  },
  {
    name: "a salvage ignores the room that other callers have taken",
    breaks: ["embedded"],
    edits: [{ file: OMITTED, find: " || this.#mayLackRoom(keys)", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage omits raised limits",
    edits: [{ file: OMITTED, find: 'command?.type === "raise-limits"', replace: "false" }],
    tests: RULES,
  },
  {
    name: "a salvage omits the first limits",
    edits: [{ file: OMITTED, find: "this.#oracle.state.limits === undefined", replace: "false" }],
    tests: RULES,
  },
  {
    name: "a salvage takes the limits of every take-over",
    edits: [{ file: OMITTED, find: " && this.#oracle.state.limits === undefined", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage raises the high water above the lost leases",
    edits: [
      {
        file: OMITTED,
        find: 'if (command?.type === "raise-limits")',
        replace:
          'if (command?.type === "take-over") this.#oracle.apply(commandCodec.encode({ ...command, limits: this.#oracle.state.limits ?? command.limits }), at);\n    if (command?.type === "raise-limits")',
      },
    ],
    tests: RULES,
  },
  {
    name: "a salvage lets the old fence refuse a first value",
    breaks: ["embedded"],
    edits: [{ file: OMITTED, find: "{ ...command, epoch: undefined }", replace: "command" }],
    tests: RULES,
  },
  {
    name: "a salvage keeps a first value that followed a number",
    breaks: ["embedded"],
    edits: [{ file: OMITTED, find: " && !this.#uncertain.has(command.key)", replace: "" }],
    tests: RULES,
  },
  {
    name: "a salvage keeps a first value from a compound entry",
    breaks: ["embedded"],
    edits: [{ file: OMITTED, find: "parts.length === 1 && ", replace: "" }],
    tests: RULES,
  },
  {
    name: "a recovery replays past a missing bid",
    breaks: ["embedded"],
    edits: [{ file: REPLAY, find: "if (missing !== undefined)", replace: "if (false)" }],
    tests: RULES,
  },
  {
    name: "a recovery drops a record that a digest confirms",
    edits: [
      {
        file: REPLAY,
        find: "Math.max(confirmedThrough, applied.record.seen.position)",
        replace: "confirmedThrough",
      },
    ],
    tests: RULES,
  },
  {
    name: "a recovery takes a reused position for a missing bid",
    edits: [{ file: REPLAY, find: " && !present.has(epoch)", replace: "" }],
    tests: RULES,
  },
  {
    name: "a restore accepts a disproved value silently",
    edits: [{ file: "src/recovery/report.ts", find: "...disproved.map(", replace: "...[].map(" }],
    tests: WARNINGS,
  },
];

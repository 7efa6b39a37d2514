import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/outdated.test.ts"] as const;

export const LOSS_MUTANTS: readonly Mutant[] = [
  {
    name: "a leader does not wait for the members' archives",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "!this.isEnforced || this.#listUnfinished().length === 0",
        replace: "true",
      },
    ],
    tests,
  },
  {
    name: "a loss does not stop getSeq",
    breaks: ["outdated"],
    edits: [{ file: "src/app/losses/admission.ts", find: " || takesNumbers(part)", replace: "" }],
    tests,
  },
  {
    name: "a loss is forgotten with its witness",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "[...stored, ...reported,",
        replace: "[...reported,",
      },
    ],
    tests,
  },
  {
    name: "a loss is accepted before all of its numbers are known",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "isRequested && isComplete",
        replace: "isRequested",
      },
    ],
    tests,
  },
  {
    name: "an acceptance excuses a later loss",
    breaks: ["outdated"],
    edits: [
      { file: "src/machine/losses.ts", find: "!originIds.includes(clusterId)", replace: "true" },
    ],
    tests,
  },
  {
    name: "an expired cursor counts as a loss",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/planning/evidence.ts",
        find: " || through.position < findOldest(rows).position",
        replace: "",
      },
    ],
    tests,
  },
  {
    name: "a loss stops a cluster during its upgrade",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "listOlder(LOSSES_FORMAT)",
        replace: "listOlder(1)",
      },
    ],
    tests,
  },
  {
    name: "the first command after a restore precedes its base",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/archives.ts",
        find: "=> isAtOrigin(state)",
        replace: "=> false",
      },
    ],
    tests,
  },
];

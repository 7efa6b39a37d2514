import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/outdated.test.ts"] as const;
const overlookedTests = ["test/unit/app/archive/overlooked.property.test.ts"] as const;
const floorTests = ["test/sim/app/outdated-grants.test.ts"] as const;

export const LOSS_MUTANTS: readonly Mutant[] = [
  {
    name: "a leader does not wait for the members' archives",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "this.#listUnfinished().length === 0",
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
    name: "overlooked commands stop nothing",
    breaks: ["outdated"],
    edits: [{ file: "src/machine/losses.ts", find: " || isOverlooked(loss, facts)", replace: "" }],
    tests: overlookedTests,
  },
  {
    name: "overlooked commands stop a cluster that is in use",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/writing/overlooked.ts",
        find: "isUnused(data) ? access : undefined",
        replace: "access",
      },
    ],
    tests: overlookedTests,
  },
  {
    name: "overlooked commands of a hand-written machine stop nothing",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/writing/overlooked.ts",
        find: "if (handWritten.length > 0) return true;",
        replace: "",
      },
    ],
    tests: ["test/unit/app/archive/supplement.test.ts"],
  },
  {
    name: "overlooked commands do not count in a tail",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/writing/overlooked.ts",
        find: "await readOwnTails(archive, listed)",
        replace: "[]",
      },
    ],
    tests: overlookedTests,
  },
  {
    name: "overlooked commands include a tail that the restore has read",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/reading/ends.ts",
        find: ".filter(hasChanges)",
        replace: ".filter(() => false)",
      },
    ],
    tests: overlookedTests,
  },
  {
    name: "overlooked commands are given up by a second restore",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/archive/planning/plan.ts",
        find: "conflicts.length > 0 && isFollowed",
        replace: "false",
      },
    ],
    tests: overlookedTests,
  },
  {
    name: "floor: grants do not wait for the archives",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/server/leader/floor.ts",
        find: "this.source?.pending === undefined",
        replace: "true",
      },
    ],
    tests: floorTests,
  },
  {
    name: "floor: the window is not skipped",
    breaks: ["outdated"],
    edits: [
      { file: "src/server/leader/floor.ts", find: "window.skipThrough(floorMs);", replace: "" },
    ],
    tests: floorTests,
  },
  {
    name: "floor: a lease ignores it",
    breaks: ["outdated"],
    edits: [{ file: "src/server/requests/leases.ts", find: "floor.apply()", replace: "0" }],
    tests: floorTests,
  },
  {
    name: "floor: lost leases do not count",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/recovery/high-water.ts",
        find: "leasesEnd + windowAhead",
        replace: "nowMs + windowAhead",
      },
    ],
    tests: floorTests,
  },
  {
    name: "floor: the archives' times do not count",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "this.#floorMs, this.#lostHighWater",
        replace: "this.#floorMs",
      },
    ],
    tests: floorTests,
  },
  {
    name: "floor: each restart adds to it",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/losses/guard.ts",
        find: "serving.clockToRecord()",
        replace: "Math.max(serving.clockToRecord() ?? 0, oracleMachine.state.highWater)",
      },
    ],
    tests: floorTests,
  },
  {
    name: "floor: it is stored only with a grant",
    breaks: ["outdated"],
    edits: [
      {
        file: "src/app/leader/proposer.ts",
        find: "if (losses.isStopped) await serving.floor.store();",
        replace: "",
      },
      {
        file: "src/app/losses/guard.ts",
        find: "state.highWater < this.findFloor()",
        replace: "state.highWater < 0",
      },
    ],
    tests: floorTests,
  },
  {
    name: "floor: it counts from each election",
    breaks: ["outdated"],
    edits: [{ file: "src/app/losses/guard.ts", find: "    this.#measureStop();\n", replace: "" }],
    tests: floorTests,
  },
  {
    name: "the first command after a restore precedes its base",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/writing/archiver.ts",
        find: "=> isAtOrigin(state)",
        replace: "=> false",
      },
    ],
    tests,
  },
];

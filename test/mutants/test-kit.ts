/** Deliberate bugs in the test kit. Its tests contain broken machines, which it must detect. */
import type { Mutant } from "./mutant.ts";

const MACHINE = ["test/sim/testing/machine.test.ts"] as const;
const REPLAYS = ["test/sim/testing/machine-replays.test.ts"] as const;

export const TEST_KIT_MUTANTS: readonly Mutant[] = [
  {
    name: "test kit: a nondeterministic result is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/machine-simulation.ts",
        find: "Buffer.compare(result, expected) !== 0",
        replace: "false",
      },
    ],
    tests: MACHINE,
  },
  {
    name: "test kit: a snapshot that omits a field is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/machine-simulation.ts",
        find: "Buffer.compare(result, expected) !== 0",
        replace: "false",
      },
      {
        file: "src/testing/cluster/differences.ts",
        find: "found !== expected",
        replace: "false",
      },
    ],
    tests: MACHINE,
  },
  {
    name: "test kit: a number without a record is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/compound/numbers.ts",
        find: "!listed.has(number)",
        replace: "false",
      },
    ],
    tests: ["test/sim/testing/machine-numbers.test.ts"],
  },
  {
    name: "test kit: a dependence on the date is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/compound/replays.ts",
        find: "nowMs: nowMs + LATER_MS",
        replace: "nowMs",
      },
    ],
    tests: REPLAYS,
  },
  {
    name: "test kit: a dependence on the time zone is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/compound/replays.ts",
        find: "timeZone: EAST",
        replace: "timeZone: WEST",
      },
    ],
    tests: REPLAYS,
  },
  {
    name: "test kit: a retry that takes another number is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/compound/retries.ts",
        find: "!isAppliedOutcome(outcome)",
        replace: "true",
      },
    ],
    tests: REPLAYS,
  },
  {
    name: "test kit: a retry that is told the offered number is not noticed",
    breaks: ["determinism"],
    edits: [
      {
        file: "src/testing/cluster/compound/retries.ts",
        find: "found !== expected",
        replace: "false",
      },
    ],
    tests: REPLAYS,
  },
];

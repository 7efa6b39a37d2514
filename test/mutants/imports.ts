/** Deliberate bugs in imports, restores and moves into a directory. */
import type { Mutant } from "./mutant.ts";

const FILE = "src/oracle/drivers/file.ts";
const UNFORMED = "src/paxos/storage/offline/unformed-directory.ts";
const RESERVATION = "src/recovery/reservation.ts";
const LIST = "src/recovery/incomplete-list.ts";
const lists = ["test/unit/recovery/incomplete-list.test.ts"] as const;
const tests = ["test/sim/recovery/interrupted-import.test.ts"] as const;

export const IMPORT_MUTANTS: readonly Mutant[] = [
  {
    name: "import: a new directory is not marked",
    edits: [
      { file: FILE, find: "      await createMarker(disk, directory, INCOMPLETE);\n", replace: "" },
    ],
    tests,
  },
  {
    name: "import: the first frame lacks the state",
    edits: [
      { file: FILE, find: "frameOf({ opens: 1 }, changes)", replace: "frameOf({ opens: 1 }, [])" },
    ],
    tests,
  },
  {
    name: "import: a single server starts on a reserved directory",
    edits: [{ file: FILE, find: ' && purpose === "import"', replace: "" }],
    tests,
  },
  {
    name: "import: the origin of a failed import stays",
    edits: [{ file: FILE, find: "      await forgetRestores(disk, directory);\n", replace: "" }],
    tests,
  },
  {
    name: "import: a node starts on a reserved directory",
    edits: [
      {
        file: "src/paxos/storage/directory.ts",
        find: 'found.status === "reserved" || (found.status === "building" && !hasEngine)',
        replace: 'found.status !== "absent" && !hasEngine',
      },
    ],
    tests,
  },
  {
    name: "import: an initialised directory is not reserved",
    edits: [{ file: RESERVATION, find: "(sequenceCount === 0)", replace: "(false)" }],
    tests,
  },
  {
    name: "import: an initialised store is not reserved",
    edits: [{ file: RESERVATION, find: "store.block()", replace: "false" }],
    tests: ["test/process/backends/stores/first-start.test.ts"],
  },
  {
    name: "import: a server with sequences is blocked",
    edits: [{ file: RESERVATION, find: "(sequenceCount === 0)", replace: "(true)" }],
    tests,
  },
  {
    name: "import: a refusal removes the mark of an earlier run",
    edits: [{ file: RESERVATION, find: "= !names.includes(INCOMPLETE);", replace: "= true;" }],
    tests,
  },
  {
    name: "import: a damaged source lifts the reservation",
    edits: [
      { file: RESERVATION, find: "isMarkedHere && isRefusal(error)", replace: "isMarkedHere" },
    ],
    tests,
  },
  {
    name: "import: a pledged disk is replaced",
    edits: [
      {
        file: UNFORMED,
        find: 'founding.type === "unformed"',
        replace: 'founding.type !== "formed"',
      },
    ],
    tests,
  },
  {
    name: "import: a node that has lost its log is replaced",
    edits: [{ file: UNFORMED, find: "else if (names.includes(WAITING))", replace: "else" }],
    tests,
  },
  {
    name: "import: the permit outlives the import",
    edits: [{ file: UNFORMED, find: "name === NEW_CLUSTER || ", replace: "" }],
    tests,
  },
  {
    name: "import: a second recovery writes its first command separately",
    edits: [
      {
        file: "src/paxos/storage/offline/lone-append.ts",
        find: "  const end = entries.at(-1);\n",
        replace: `  const start = entries.shift();
  invariant(start !== undefined, "a ballot has a first entry");
  const { slot: at, chain: lastChain } = start;
  const ballots = { promised: origin, accepted: origin, lastOrigin: origin };
  await storage.write({
    seq: 0,
    image: { ...image, ...ballots, decidedThrough: at, last: at, lastChain },
    ops: [{ type: "append", entries: [start] }],
  });
  const end = entries.at(-1);
`,
      },
    ],
    tests,
  },
  {
    name: "restore: a list may omit a used sequence",
    edits: [
      { file: LIST, find: "if (isUsed || resumesImmediately)", replace: "if (resumesImmediately)" },
    ],
    tests: lists,
  },
  {
    name: "restore: a list may be below the stored values",
    edits: [
      { file: LIST, find: "omitted.length + low.length === 0", replace: "omitted.length === 0" },
    ],
    tests: lists,
  },
  {
    name: "restore: the target's values are not evidence",
    edits: [{ file: LIST, find: ", served?.get(key)]", replace: "]" }],
    tests: lists,
  },
  {
    name: "restore: an earlier margin is taken as evidence",
    edits: [{ file: LIST, find: ", served?.get(key)]", replace: ", sequences.get(key)]" }],
    tests: lists,
  },
  {
    name: "restore: the clock's lead is ignored",
    edits: [{ file: "src/recovery/plan.ts", find: "clockLead?.reachedMs ?? 0,", replace: "" }],
    tests: ["test/unit/recovery/clock-lead.test.ts"],
  },
  {
    name: "import: an export is assumed to be final",
    edits: [
      {
        file: "src/recovery/import.ts",
        find: "since?.nothingIsMissing !== true",
        replace: "false",
      },
    ],
    tests: lists,
  },
];

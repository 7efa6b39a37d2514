/** Deliberate bugs in the reading of lists of sequences and keys. */
import type { Mutant } from "./mutant.ts";

const READER = "src/recovery/lists/reader.ts";
const TESTS = ["test/unit/recovery/sequence-reader.test.ts"] as const;

export const LIST_MUTANTS: readonly Mutant[] = [
  {
    name: "lists: values of an unknown kind are read as next values",
    breaks: ["sequences"],
    edits: [
      {
        file: READER,
        find: "return given ?? stated;",
        replace: 'return given ?? stated ?? "next";',
      },
    ],
    tests: TESTS,
  },
  {
    name: "lists: any list without a header passes for the output of seq list",
    breaks: ["sequences"],
    edits: [{ file: READER, find: "LISTING_LINE.test(text)", replace: "true" }],
    tests: TESTS,
  },
  {
    name: "lists: --values overrides a header that contradicts it",
    breaks: ["sequences"],
    edits: [{ file: READER, find: "given !== stated", replace: "false" }],
    tests: TESTS,
  },
  {
    name: "lists: a key with padding starts a second series",
    breaks: ["sequences"],
    edits: [{ file: READER, find: "!isPlainKey(written) || ", replace: "" }],
    tests: TESTS,
  },
  {
    name: "lists: a takeover continues with a key that has issued nothing",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/cli/migrate/takeover-run.ts",
        find: "  refuseUnusedKeys(keys, receipt.answers);\n",
        replace: "",
      },
    ],
    tests: ["test/process/compat/migrate-rust-cluster.test.ts"],
  },
];

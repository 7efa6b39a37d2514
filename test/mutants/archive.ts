import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive.property.test.ts"] as const;

export const ARCHIVE_MUTANTS: readonly Mutant[] = [
  {
    name: "an archive resumes after a record that is not durable",
    edits: [
      {
        file: "src/app/archive/segment-writer.ts",
        find: "await file.datasync().finally(() => file.close());",
        replace: "await file.close();",
      },
    ],
    tests,
  },
  {
    name: "an archive continues a shared sequence where the last machine left it",
    edits: [
      {
        file: "src/app/archive/numbers.ts",
        find: "if (next > taken.next) taken.next = next;",
        replace: "taken.next = next;",
      },
    ],
    tests,
  },
];

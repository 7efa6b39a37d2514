import type { Mutant } from "./mutant.ts";

const tests = ["test/unit/app/archive/archive.property.test.ts"] as const;
const model = ["test/sim/app/archive.property.test.ts"] as const;
const examples = ["test/unit/app/archive/keeper.test.ts"] as const;

export const ARCHIVE_MUTANTS: readonly Mutant[] = [
  {
    name: "an archive resumes after a record that is not durable",
    breaks: ["archive"],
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
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/numbers.ts",
        find: "if (next > taken.next) taken.next = next;",
        replace: "taken.next = next;",
      },
    ],
    tests,
  },
  {
    name: "a restore to a point issues the later numbers again",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/replay.ts",
        find: "await this.#numbers.reserveRest(tables, rest, notes);",
        replace: "void rest;",
      },
    ],
    tests: model,
  },
  {
    name: "a restore to a point stops only the machine that has the cursor",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/points.ts",
        find: 'let cut = wanted?.item.type === "command" ? wanted.item.timestamp : undefined;',
        replace: "let cut: bigint | undefined;",
      },
    ],
    tests: model,
  },
  {
    name: "an archive prunes a base that keepDays still needs",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/keeper.ts",
        find: "serial < newest && throughMs < keptFromMs",
        replace: "serial < newest && throughMs < keptFromMs + this.#keepMs",
      },
    ],
    tests: model,
  },
  {
    name: "an archive lists a record that is not durable",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/segment-writer.ts",
        find: "await segment.file.datasync();",
        replace: "",
      },
    ],
    tests: model,
  },
  {
    name: "an archive continues a segment that was replaced",
    breaks: ["archive"],
    edits: [
      {
        file: "src/app/archive/keeper.ts",
        find: "if (replaced === undefined) return true;",
        replace: "if (replaced === undefined || base.serial > 0) return true;",
      },
    ],
    tests: examples,
  },
  {
    name: "a revert overwrites a later write",
    breaks: ["revert"],
    edits: [
      {
        file: "src/machine/built-ins/revert.ts",
        find: 'return digestRow(current) === undo.left ? "restored" : "changed";',
        replace: 'return "restored";',
      },
    ],
    tests: ["test/sim/app/revert.property.test.ts"],
  },
];

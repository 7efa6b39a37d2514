/** Deliberate bugs in the numbering of database rows. */
import type { Mutant } from "./mutant.ts";

const AUDIT = ["test/process/client/numbering/numbering.test.ts"] as const;
const POSTGRES = ["test/process/client/numbering/postgres.test.ts"] as const;
const PROPERTY = ["test/process/client/numbering/property.test.ts"] as const;
const TABLE = ["test/process/client/numbering/table.test.ts"] as const;

export const NUMBERING_MUTANTS: readonly Mutant[] = [
  {
    name: "numbering: an unknown series with rows starts at its first value",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/series.ts",
        find: "if (highest === undefined) return (",
        replace: "if (true) return (",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "numbering: a series that is behind the table grants numbers",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/series.ts",
        find: "sequence.next <= highest",
        replace: "sequence.next < highest",
      },
    ],
    tests: TABLE,
  },
  {
    name: "numbering: a number below the start of the series is stored",
    breaks: ["sequences"],
    edits: [{ file: "src/client/numbering/series.ts", find: "start < lowest", replace: "false" }],
    tests: TABLE,
  },
  {
    name: "numbering: a failing row fails its batch",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/batched-table.ts",
        find: "if (batch.items.size === 1) throw shared.error;",
        replace: "throw shared.error;",
      },
    ],
    tests: PROPERTY,
  },
  {
    name: "numbering: assign returns the granted number instead of the stored one",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/batched-table.ts",
        find: "return shared.number;",
        replace: "return number;",
      },
    ],
    tests: TABLE,
  },
  {
    name: "numbering: the audit ignores gaps below the first value",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/audit.ts",
        find: "(each) => each < next",
        replace: "(each) => each >= first && each < next",
      },
    ],
    tests: AUDIT,
  },
  {
    name: "numbering: a partial index counts as the unique constraint",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/postgres/schema.ts",
        find: "predicates.includes(predicate)",
        replace: "true",
      },
    ],
    tests: POSTGRES,
  },
  {
    name: "numbering: the error advises a constraint that merges series",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/postgres/schema.ts",
        find: "columns.length > 2",
        replace: "false",
      },
    ],
    tests: POSTGRES,
  },
  {
    name: "numbering: a draft receives a number",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/postgres/schema.ts",
        find: "posted: posted?.quoted",
        replace: "posted: undefined",
      },
    ],
    tests: POSTGRES,
  },
  {
    name: "numbering: assign trusts a complete row without reading it",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/client/numbering/numbering.ts",
        find: "  checkKeyedRow,",
        replace: "  checkKeyedRow, checkPendingRow,",
      },
      {
        file: "src/client/numbering/numbering.ts",
        find: "await table.find(row)",
        replace:
          '"createdAt" in row ? { status: "pending", ...checkPendingRow(row) } : await table.find(row)',
      },
    ],
    tests: PROPERTY,
  },
];

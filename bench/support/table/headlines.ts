/** The table in the README, which repeats some rows of the benchmark page. */
import { formatRows } from "./results.ts";
import { readTable, writeTable } from "./sections.ts";

interface Headline {
  /** What the README calls the row. */
  readonly label: string;
  readonly other: string;
  /** The table on the benchmark page, and the first column of its rows. */
  readonly table: string;
  readonly call: string;
}

const HEADLINES: readonly Headline[] = [
  { label: "Timestamp", other: "Rust", table: "rust-cluster", call: "`GetTs` from h2load" },
  {
    label: "Timestamp, with reuse",
    other: "Rust",
    table: "rust-reuse",
    call: "`GetTs` from h2load",
  },
  { label: "Number", other: "Rust", table: "rust-cluster", call: "`get_seq` from the Rust client" },
  { label: "Invoice", other: "PostgreSQL", table: "invoice", call: "On a follower, one counter" },
];

export function writeHeadlines(readme: string, page: string): string {
  const body = HEADLINES.flatMap((headline) => readRows(page, headline));
  const head = ["Call", "Callers", "Other system", "tsoracle"];
  return writeTable(readme, "headlines", formatRows(head, body, 1));
}

/** Returns the rows with the fewest and the most callers. */
function readRows(page: string, { label, other, table, call }: Headline): string[][] {
  const rows = readTable(page, table).body.filter(([first]) => first === call);
  if (rows.length < 2) throw new Error(`the table ${table} has fewer than two rows for ${call}`);
  return [...rows.slice(0, 1), ...rows.slice(-1)].map(([, callers = "", theirs, ours = ""]) => [
    label,
    callers,
    `${other}: ${theirs}`,
    ours,
  ]);
}

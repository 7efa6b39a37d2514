/** `tsoracle tables correct`, which sets or deletes a few rows of a running application. */
import type { Command } from "commander";
import { stringifyJson } from "../../lib/base/encoding/json-numbers.ts";
import { counted } from "../../lib/platform/format.ts";
import { print } from "../io/print.ts";
import { addConnectionOptions, type ConnectionFlags } from "../remote/connection.ts";

const HELP = `
The file has a JSON array, or one object per line. Write keys and whole rows as
\`tsoracle tables get\` prints them:
  {"table":"accounts","key":"a","expected":{"cents":90},"row":{"cents":100}}
  {"table":"accounts","key":"b","expected":{"cents":0},"delete":true}
  {"table":"accounts","key":"c","create":true,"row":{"cents":0}}

If any row is not as expected, nothing is written. The correction runs on the
first of --endpoints that allows remote corrections, and needs the right \`admin\`.

Example:
  tsoracle tables correct ledger fix.json --reason "ticket 4711" --dry-run`;

interface CorrectFlags extends ConnectionFlags {
  readonly dryRun?: boolean;
  readonly acceptNewShape?: boolean;
  readonly reason?: string;
}

/** A row of the result, with tags for the values that JSON lacks. */
interface Difference {
  readonly table: string;
  readonly key: unknown;
  readonly before?: unknown;
  readonly after?: unknown;
}

export function addCorrect(tables: Command): void {
  const command = tables
    .command("correct")
    .description("set or delete a few rows of a running application atomically")
    .argument("<machine>", "name of the machine")
    .argument("<file>", "JSON file with the rows, or - for standard input")
    .option("--dry-run", "show the difference, and write nothing")
    .option("--reason <text>", "explanation to store with the change")
    .option("--accept-new-shape", "let a row lose a field, or a value change its type")
    .addHelpText("after", HELP)
    .action(correct);
  addConnectionOptions(command);
}

async function correct(machine: string, file: string, flags: CorrectFlags): Promise<void> {
  const { dryRun = false, acceptNewShape = false, reason = "", timeout: deadlineMs } = flags;
  const { readCorrections } = await import("./correction-file.ts");
  const { sendRepair } = await import("./send-repair.ts");
  const rowsJson = await readCorrections(file);
  const request = { machine, rowsJson, dryRun, acceptNewShape, reason, deadlineMs };
  const result = await sendRepair("correct", request, flags);
  const rows: readonly Difference[] = JSON.parse(result.rowsJson);
  const cursor = result.cursor || undefined;
  const change = cursor === undefined ? "" : ` in change ${cursor}`;
  const summary = `${dryRun ? "would correct" : "corrected"} ${counted(rows.length, "row")}${change}`;
  await print(flags, { rows, cursor }, [...rows.flatMap(formatDifference), summary]);
}

function formatDifference({ table, key, before, after }: Difference): readonly string[] {
  return [`${table} ${stringifyJson(key)}`, `- ${formatRow(before)}`, `+ ${formatRow(after)}`];
}

function formatRow(row: unknown): string {
  return row === undefined ? "(no row)" : stringifyJson(row);
}

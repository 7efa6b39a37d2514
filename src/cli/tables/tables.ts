/** The `tables` commands, which read an application's rows without its code. */
import { existsSync } from "node:fs";
import { type Command, Option } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import { silentReporter } from "../../recovery/reporter.ts";
import { formatColumns } from "../io/columns.ts";
import { writeText } from "../io/output-files.ts";
import { print } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";
import { refuseFlags } from "../options/location.ts";
import { addMachinesOption } from "../options/machines.ts";
import { addConnectionOptions } from "../remote/connection.ts";
import type { SourceFlags } from "./source.ts";

const SOURCE_HELP = `
The source is --backup, --data-dir, or otherwise the running application at
--endpoints. Like \`tsoracle backup\`, each command copies the whole state of a
running application, and needs the right \`admin\`.`;

const GET_HELP = `
Examples:
  tsoracle tables get ledger invoices order-1
  tsoracle tables get ledger invoices 42
  tsoracle tables get ledger invoices acme 42
  tsoracle tables get ledger invoices '["acme",42]'`;

interface ExportFlags extends SourceFlags {
  readonly format?: "jsonl" | "csv";
}

export function addTables(program: Command): void {
  const tables = program.command("tables").description("read the tables of an application");
  addSourceOptions(tables.command("list"))
    .description("list the tables that have rows")
    .action(listTables);
  const addTableCommand = (name: string): Command =>
    addSourceOptions(tables.command(name))
      .argument("<machine>", "name of the machine")
      .argument("<table>", "name of the table");
  addTableCommand("get")
    .description("print one row as JSON")
    .argument("<key...>", "a string, a number, or the elements of a tuple")
    .addHelpText("after", GET_HELP)
    .action(getRow);
  addTableCommand("export")
    .description("write all rows of a table as JSON Lines or CSV")
    .argument("[file]", "file to create, or - for standard output", "-")
    .addOption(
      new Option(
        "--format <format>",
        "output format; the default is csv for a file named *.csv, and otherwise jsonl",
      ).choices(["jsonl", "csv"]),
    )
    .action(exportTable);
}

function addSourceOptions(command: Command): Command {
  command
    .option("--backup <file>", "read a backup, or - for standard input")
    .option("--data-dir <dir>", "read the data directory of a stopped node")
    .option("--with-undecided", "include the directory's last log entries, which may be undecided")
    .addHelpText("after", SOURCE_HELP);
  return addConnectionOptions(addMachinesOption(command)).hook("preAction", () => {
    const { backup, dataDir } = command.opts<SourceFlags>();
    if (dataDir !== undefined) refuseFlags(command, /^--(backup|endpoints)$/, "--data-dir");
    else if (backup !== undefined)
      refuseFlags(command, /^--(endpoints|machines|with-undecided)$/, "--backup");
    else refuseFlags(command, /^--(machines|with-undecided)$/, "a running application");
  });
}

async function listTables(flags: SourceFlags): Promise<void> {
  const { readTables } = await import("./source.ts");
  const { entry, tables: found } = await readTables(flags);
  const tables = found.map((each) => ({
    ...each,
    rows: each.rows.size,
    bytes: each.rows.rowBytes,
  }));
  const cells = tables.map((each) => [each.machine, each.table, `${each.rows}`, `${each.bytes}`]);
  const lines = formatColumns(["MACHINE", "TABLE", "ROWS", "BYTES"], cells);
  await print(flags, { entry, tables }, lines);
}

async function getRow(
  machine: string,
  table: string,
  words: readonly string[],
  flags: SourceFlags,
): Promise<void> {
  const { readTable } = await import("./source.ts");
  const { findRow } = await import("./find-row.ts");
  const { formatJsonLine } = await import("./formats.ts");
  const { rows } = await readTable(flags, machine, table);
  await writeText("-", [formatJsonLine(...findRow(table, rows, words))]);
}

async function exportTable(
  machine: string,
  table: string,
  file: string,
  flags: ExportFlags,
): Promise<void> {
  // Fail before the source is read, which can take long.
  if (file === "") throw usageError("the name of the file is empty");
  if (file !== "-" && existsSync(file))
    throw usageError(`${file} already exists and will not be overwritten`);
  const { readTable } = await import("./source.ts");
  const { formatCsv, formatJsonLines } = await import("./formats.ts");
  const { entry, rows } = await readTable(flags, machine, table);
  const { format = /\.csv$/i.test(file) ? "csv" : "jsonl" } = flags;
  // Progress would overwrite rows on the same terminal.
  const reporter = file === "-" && process.stdout.isTTY ? silentReporter : stderrReporter;
  await writeText(file, (format === "csv" ? formatCsv : formatJsonLines)(rows, reporter));
  if (file !== "-")
    await print(flags, { file, format, rows: rows.size, entry }, [
      `exported ${rows.size} rows of ${table} to ${file}, as of entry ${entry}`,
    ]);
}

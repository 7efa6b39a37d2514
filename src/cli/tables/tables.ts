/** The `tables` commands, which read and repair an application's rows without its code. */
import { existsSync } from "node:fs";
import { type Command, InvalidArgumentError, Option } from "commander";
import { usageError } from "../../lib/base/exit-codes.ts";
import { counted } from "../../lib/platform/format.ts";
import type { Position } from "../../machine/tables/keys.ts";
import { silentReporter } from "../../recovery/reporter.ts";
import { createUntilOption, parseSingleArchive } from "../archive/archive.ts";
import { formatColumns } from "../io/columns.ts";
import { writeText } from "../io/output-files.ts";
import { print } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";
import { refuseFlags } from "../options/location.ts";
import { addMachinesOption } from "../options/machines.ts";
import { collect } from "../options/repeats.ts";
import { addConnectionOptions } from "../remote/connection.ts";
import type { ChangesFlags } from "./changes.ts";
import { addCorrect } from "./correct.ts";
import { addRemoveConsumer } from "./remove-consumer.ts";
import { addRevert } from "./revert.ts";
import type { SourceFlags } from "./source.ts";

const SOURCE_HELP = `
The source is --archive, --backup, --data-dir, or otherwise the running
application at --endpoints. An archive of node.archive needs --backup too. Like
\`tsoracle backup\`, each command copies the whole state of a running
application, and needs the right \`admin\`.`;

const CHANGES_HELP = `
Repeat --command, --user, --table or --key to match any of several values.

Examples:
  tsoracle tables changes --archive archive --since 2027-01-31T09:00:00Z
  tsoracle tables changes --archive archive ledger --command cleanUp --json
  tsoracle tables changes --archive archive --table invoices --key order-1`;

const GET_HELP = `
Examples:
  tsoracle tables get ledger invoices order-1
  tsoracle tables get ledger invoices 42
  tsoracle tables get ledger invoices acme 42
  tsoracle tables get ledger invoices '["acme",42]'`;

const EXPORT_HELP = `
Examples:
  tsoracle tables export ledger invoices invoices.csv
  tsoracle tables export ledger invoices --format plain-csv --columns key,net,tax
  tsoracle tables export ledger invoices --index byShop --prefix acme --prefix 2027
  tsoracle tables export ledger invoices --index byDay --from 2027-01 --before 2027-02`;

const FORMATS = ["jsonl", "csv", "plain-csv"] as const;
type Format = (typeof FORMATS)[number];

const OTHER_FORMAT =
  /\.(xls[xmb]?|f?ods|numbers|tsv|tab|parquet|arrow|feather|avro|orc|sql|sqlite3?|db|duckdb|xml|html?|pdf|ya?ml|gz|gzip|tgz|bz2|xz|zst|lz4|br|zip|7z|tar)$/i;

interface ExportFlags extends SourceFlags {
  readonly format?: Format;
  readonly columns?: readonly string[];
  readonly index?: string;
  readonly prefix?: readonly string[];
  readonly from?: string;
  readonly before?: string;
}

export function addTables(program: Command): void {
  const tables = program
    .command("tables")
    .description("read and repair the tables of an application");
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
    .description("write the rows of a table as JSON Lines or CSV")
    .argument("[file]", "file to create, or - for standard output", "-")
    .addOption(
      new Option(
        "--format <format>",
        "csv is for spreadsheets, and plain-csv for databases; the default is csv for a file named *.csv, and otherwise jsonl",
      ).choices(FORMATS),
    )
    .option("--columns <list>", "the columns of a CSV, in order, separated by commas", addColumns)
    .option("--index <name>", "export the rows of this index, in its order")
    .option(
      "--prefix <value>",
      "only rows with this value in the index's first field; repeat it for the next fields",
      collect,
    )
    .option("--from <value>", "only rows with at least this value in the field after the prefix")
    .option("--before <value>", "only rows with a lower value in that field")
    .addHelpText("after", EXPORT_HELP)
    .action(exportTable);
  addRevert(tables);
  addCorrect(tables);
  addRemoveConsumer(tables);
  tables
    .command("changes")
    .description("list the commands in an archive, or the versions of one row")
    .argument("[machine]", "name of the machine; the default is all machines")
    .requiredOption("--archive <dir>", "directory of the archive", parseSingleArchive)
    .option("--since <point>", "begin at a time with its zone, or at the change with this cursor")
    .addOption(createUntilOption())
    .option("--command <name>", "only calls of this command", collect)
    .option("--user <name>", "only calls of this authenticated user", collect)
    .option("--table <name>", "only commands that changed this table", collect)
    .option(
      "--key <key>",
      "show each version of this row of --table; write a tuple as acme,42",
      collect,
    )
    .option("--json", "print JSON Lines")
    .addOption(new Option("--csv", "print CSV for a spreadsheet").conflicts("json"))
    .addHelpText("after", CHANGES_HELP)
    .action(async (machine: string | undefined, flags: ChangesFlags) =>
      (await import("./changes.ts")).listChanges(machine, flags),
    );
}

function addSourceOptions(command: Command): Command {
  command
    .option("--backup <file>", "read a backup, or - for standard input")
    .option("--archive <dir>", "read an archive, as of its end or of --until", parseSingleArchive)
    .addOption(createUntilOption())
    .option("--data-dir <dir>", "read the data directory of a stopped node")
    .option("--with-undecided", "include the directory's last log entries, which may be undecided")
    .addHelpText("after", SOURCE_HELP);
  return addConnectionOptions(addMachinesOption(command)).hook("preAction", () => {
    const { archive, until, backup, dataDir } = command.opts<SourceFlags>();
    if (archive !== undefined) {
      refuseFlags(
        command,
        /^--(data-dir|state-dir|endpoints|machines|with-undecided)$/,
        "--archive",
      );
    } else if (until !== undefined) {
      throw usageError("--until requires --archive DIR");
    } else if (dataDir !== undefined) {
      refuseFlags(command, /^--(backup|endpoints)$/, "--data-dir");
    } else if (backup !== undefined) {
      refuseFlags(command, /^--(endpoints|machines|with-undecided)$/, "--backup");
    } else {
      refuseFlags(command, /^--(machines|with-undecided)$/, "a running application");
    }
  });
}

async function listTables(flags: SourceFlags): Promise<void> {
  const { readTables } = await import("./source.ts");
  const { entry, tables: found } = await readTables(flags);
  const tables = found.map((each) => ({
    machine: each.machine,
    table: each.table,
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
  const { createKeyMatcher, findRow } = await import("./find-row.ts");
  const { formatJsonLine } = await import("./formats.ts");
  const isMatch = createKeyMatcher(words);
  const keeps = (name: string, key: Position) => name === table && isMatch(key);
  const { rows } = await readTable({ ...flags, keeps }, machine, table);
  await print({}, {}, [formatJsonLine(...findRow(table, rows, words)).trimEnd()]);
}

async function exportTable(
  machine: string,
  table: string,
  file: string,
  flags: ExportFlags,
): Promise<void> {
  // Fail before the source is read, which can take long.
  if (file === "") throw usageError("the name of the file is empty");
  if (file !== "-" && existsSync(file)) {
    throw usageError(`${file} already exists and will not be overwritten`);
  }
  const format = chooseFormat(file, flags);
  const { columns, index, prefix = [], from, before } = flags;
  if (columns !== undefined && format === "jsonl") {
    throw usageError("--columns requires --format csv or --format plain-csv");
  }
  if ((prefix[0] ?? from ?? before) !== undefined && index === undefined) {
    throw usageError("--prefix, --from and --before require --index NAME");
  }
  const { readTable } = await import("./source.ts");
  const { formatCsv, formatJsonLines } = await import("./formats.ts");
  const { selectRows } = await import("./select-rows.ts");
  const { entry, state, rows: all } = await readTable(flags, machine, table);
  const query = index === undefined ? undefined : { table, index, prefix, from, before };
  const rows = query === undefined ? all : selectRows(state, query, stderrReporter);
  // Progress would overwrite rows on the same terminal.
  const { progress } = file === "-" && process.stdout.isTTY ? silentReporter : stderrReporter;
  const reporter = { ...stderrReporter, progress };
  const lines =
    format === "jsonl"
      ? formatJsonLines(rows, reporter)
      : formatCsv(rows, reporter, { isPlain: format === "plain-csv", columns });
  await writeText(file, lines);
  if (file !== "-") {
    await print(flags, { file, format, rows: rows.size, entry }, [
      `exported ${counted(rows.size, "row")} of ${table} to ${file}${entry === undefined ? "" : `, as of entry ${entry}`}`,
    ]);
  }
}

/** @throws ExitError if the name of the file promises a format that an export does not have. */
function chooseFormat(file: string, { format }: ExportFlags): Format {
  if (OTHER_FORMAT.test(file)) {
    throw usageError(
      `the name ${file} promises another format, but an export is uncompressed CSV or JSON Lines: name it *.csv or *.jsonl, or pipe standard output into a program such as gzip`,
    );
  }
  if (format !== undefined) return format;
  if (/\.json$/i.test(file)) {
    stderrReporter.note(
      `warning: ${file} will have one JSON document for each row. Name it *.jsonl, or specify --format jsonl`,
    );
  }
  return /\.csv$/i.test(file) ? "csv" : "jsonl";
}

function addColumns(list: string, earlier: readonly string[] = []): readonly string[] {
  const columns = [...earlier, ...list.split(",").map((name) => name.trim())];
  if (columns.includes("") || new Set(columns).size < columns.length) {
    throw new InvalidArgumentError("List each column once, as in key,net,tax.");
  }
  return columns;
}

/** The commands `export`, `import` and `backup`. */
import type { Command } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import type { Imported } from "../../recovery/import.ts";
import { sequenceLine } from "../../recovery/lists/lines.ts";
import type { Restored } from "../../recovery/plan.ts";
import { type Report, reportOfRestore } from "../../recovery/report.ts";
import type { StatePlace } from "../../recovery/state/place.ts";
import { inputName, openImport } from "../io/input-files.ts";
import { checkOutput, outputName, printAlongside, writeOutput } from "../io/output-files.ts";
import { print } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";
import {
  addMissingOptions,
  type MissingFlags,
  readGrantedSince,
} from "../options/missing-options.ts";
import { addPlaceOptions, existingPlace, type PlaceFlags, placeOf } from "../options/place.ts";
import { addConnectionOptions, type ConnectionFlags } from "../remote/connection.ts";
import { withLeader } from "../remote/leader-calls.ts";

const EXPORT_HELP = `
Of a node of a cluster: the state after the last entry of the log that this node
knows to be decided. The cluster may have granted more. To have all of it, stop
all nodes, and export the one for which \`tsoracle doctor\` shows the highest
\`accepted\`, then the longest log, with --with-undecided.

Of servers on etcd: all that they have granted. Stop all of them first.`;

const IMPORT_HELP = `
The node then grants no timestamp and no value of a sequence that the exported
node had granted. Importing a file again changes nothing.

With --endpoints: into a server or cluster that runs, and has granted nothing
yet. Start its clients afterwards. A file with claims or leases is refused.

Into etcd: stop all servers that use it first. If a large import is cut off, no
server serves until it was repeated.

A file of \`tsoracle backup\` lacks what the server granted afterwards, so one of
these is needed, or both:
  --sequences FILE  keys and next values from your own records: one more than
                    the highest number in use
  --skip N          each sequence continues at least N values after the backup
A sequence that was made after the backup begins at 0 if FILE does not have it,
and claims that were made after it are lost. The import can be repeated with a
corrected list: it only raises values.
Timestamps go on above the present time and the longest lease. Use a backup only
if the old server, or all of its cluster, is gone for good.`;

interface ExportFlags extends PlaceFlags {
  readonly withUndecided?: boolean;
  readonly json?: boolean;
}

export function addExport(program: Command): void {
  const command = program
    .command("export")
    .description("write the state of a stopped node, or of stopped servers on etcd, to a file")
    .addHelpText("after", EXPORT_HELP);
  addPlaceOptions(command, "directory of the stopped node")
    .argument("<file>", "file to create, or - for standard output")
    .option("--with-undecided", "include the last entries of the log, which may be undecided")
    .option("--json", "print JSON")
    .action(async (file: string, flags: ExportFlags) => {
      const place = await existingPlace(command, flags);
      checkOutput(file);
      const { exportBytes } = await import("../../oracle/portable.ts");
      const { readStopped } = await import("../../recovery/state/place.ts");
      const { holdsText, placeText } = await import("../../recovery/state/stopped-node.ts");
      const { tables, stopped } = await readStopped(place, { ...flags, reporter: stderrReporter });
      const bytes = await writeOutput(file, exportBytes(tables, Date.now()));
      const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
      const through = stopped && { through: stopped.through, undecided: stopped.undecided };
      await printAlongside(file, flags, { file, bytes, highWater, sequences, leases, ...through }, [
        `exported ${nameOf(place)} to ${outputName(file)}: ${holdsText(tables)}, ${bytes} bytes`,
        ...(stopped === undefined ? [] : [`the state ${placeText(stopped)}`]),
      ]);
    });
}

type ImportFlags = PlaceFlags & MissingFlags & ConnectionFlags;

const NOT_RUNNING = ["dataDir", "etcdEndpoints", "sequences", "skip", "above"] as const;

export function addImport(program: Command): void {
  const command = program
    .command("import")
    .description(
      "merge an exported state, or a backup, into a stopped single node, or into etcd; or begin a running cluster with it",
    )
    .addHelpText("after", IMPORT_HELP);
  addMissingOptions(addPlaceOptions(command, "directory of the stopped node; created if missing"));
  addConnectionOptions(command)
    .argument(
      "<file>",
      "a file of `tsoracle export` or `tsoracle backup` (- for standard input), a receipt of `tsoracle takeover`, or of the original tsoracle: the directory of a stopped server, or its receipt (`export file`)",
    )
    .action(async (file: string, flags: ImportFlags) => {
      const given = (name: keyof ImportFlags) => command.getOptionValueSource(name) === "cli";
      if (given("endpoints")) {
        if (NOT_RUNNING.some(given))
          throw usageError(
            "--endpoints names a server that runs, and goes together with none of --data-dir, --etcd-endpoints, --sequences, --skip and --above",
          );
        return importRunning(file, flags);
      }
      const place = await placeOf(command, flags);
      if (file === "-" && flags.sequences === "-")
        throw usageError(
          "the file and --sequences cannot both be standard input: name a file for one",
        );
      const since = await readGrantedSince(flags);
      const { importState } = await import("../../recovery/import.ts");
      const imported = await importState(place, await openImport(file), since, stderrReporter);
      const { changes, restored } = imported;
      const sequences = changes.filter((change) => change.type === "sequence");
      const leases = changes.filter(({ type }) => type === "lease").length;
      const named = "directory" in place ? place : { prefix: place.etcd.prefix };
      const counts = { changes: changes.length, sequences: sequences.length, leases };
      const report = restored && restoredReport(place, imported, restored, sequences);
      await print(flags, { file, ...named, ...counts, ...report?.value }, [
        changes.length === 0
          ? `${nameOf(place)} already has everything in ${inputName(file)}; nothing was changed`
          : `imported ${inputName(file)} into ${nameOf(place)}: ${sequences.length} sequences and ${leases} leases were added or raised`,
        ...(report?.lines ?? []),
      ]);
    });
}

async function importRunning(file: string, flags: ImportFlags): Promise<void> {
  const { endpoints } = flags;
  const { importIntoRunning } = await import("./import-running.ts");
  const { set, before } = await importIntoRunning(file, flags);
  await print(flags, { file, endpoints, sequences: set + before, set, before }, [
    `imported ${inputName(file)} into ${endpoints.join(", ")}: ${set} sequences were set, ${before} had begun there before`,
  ]);
}

function restoredReport(
  place: StatePlace,
  { needsNewClients }: Imported,
  restored: Restored,
  goOn: readonly { readonly key: string; readonly first: bigint; readonly next: bigint }[],
): Report {
  const { value, lines } = reportOfRestore(restored, "the backup");
  const unraised = restored.unlisted.filter(({ isSkipped }) => !isSkipped).map(({ key }) => key);
  const restart =
    "etcd" in place
      ? ["restart all clients, unless they have only used etcd: they may remember later epochs"]
      : needsNewClients === true
        ? ["restart all clients: they may remember later epochs"]
        : [];
  return {
    value: { ...value, unraised, goOn },
    lines: [
      `timestamps go on after ${new Date(restored.highWater).toISOString()}`,
      ...lines,
      ...restart,
      ...(goOn.length === 0 ? [] : ["these were added or raised (key, first value, next value):"]),
      ...goOn.map(({ key, first, next }) => sequenceLine(key, first, next)),
    ],
  };
}

function nameOf(place: StatePlace): string {
  return "directory" in place ? place.directory : `etcd ${place.etcd.prefix}`;
}

const BACKUP_HELP = `
The copy is complete as of one moment. It lacks what is granted afterwards, so
\`tsoracle import\` takes it only together with the highest numbers in use, or with
a distance to skip: see \`tsoracle import --help\`. Record both with your backups.

With -, the report goes to standard error. Check the exit code: after a failure,
the output is incomplete, and \`tsoracle import\` refuses it.

It is for the loss of all disks. A node of a cluster that has lost its disk gets
its data from the others; never give it a copy.`;

export function addBackup(program: Command): void {
  addConnectionOptions(program.command("backup"))
    .description("copy the state of a running server or cluster to a file")
    .addHelpText("after", BACKUP_HELP)
    .argument("<file>", "file to create, or - for standard output")
    .action(async (file: string, flags: ConnectionFlags) => {
      checkOutput(file);
      const { backUpState } = await import("../../recovery/backup.ts");
      const { head, bytes, sha256 } = await withLeader(flags, (calls) =>
        backUpState(
          (request) => calls.call("copyState", request),
          (chunks) => writeOutput(file, chunks),
          stderrReporter,
        ),
      );
      const { exportedAtMs, running, ...holds } = head;
      const at = new Date(exportedAtMs).toISOString();
      await printAlongside(file, flags, { file, at, ...running, ...holds, bytes, sha256 }, [
        `backed up ${flags.endpoints.join(", ")} to ${outputName(file)}: ${holds.sequences} sequences, ${holds.leases} leases, high water ${holds.highWater} ms, ${bytes} bytes`,
        `the state ${running?.entry === undefined ? "" : `after entry ${running.entry} of cluster ${running.clusterId}, `}at ${at}`,
        `sha256 ${sha256}`,
      ]);
    });
}

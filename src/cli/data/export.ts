/** The `export` command. */
import type { Command } from "commander";
import { addWarnings } from "../../recovery/report.ts";
import { checkOutput, outputName, printAlongside, writeOutput } from "../io/output-files.ts";
import { stderrReporter } from "../io/progress.ts";
import {
  addLocationOptions,
  type LocationFlags,
  resolveExistingLocation,
} from "../options/location.ts";
import { addMachinesOption, loadMachines, type MachinesFlags } from "../options/machines.ts";
import { describeLocation } from "./transfer-report.ts";

const EXPORT_HELP = `
For a cluster node, the export contains the state after the node's last log
entry, even if the node does not know that it was decided. Other nodes may have
later entries. For a complete export, stop all nodes, run \`tsoracle doctor\` on
each, and choose the highest \`accepted\` ballot (on a tie, the longest log).

An export contains only the oracle's state, and not that of an application that
shares its log. Use \`tsoracle backup\` to copy both.

For etcd and PostgreSQL, the export contains everything that the servers have
issued. Stop all servers first. If the store is blocked after a rollback, the
file is a backup instead.`;

const MEMBER_WARNING =
  "this is the state of one member, and the others may have issued later values: export the member with the newest log (see --help), or use `tsoracle backup` if the cluster is running";

interface ExportFlags extends LocationFlags, MachinesFlags {
  readonly json?: boolean;
}

export function addExport(program: Command): void {
  const command = program
    .command("export")
    .description(
      "export the state of a stopped node, or of stopped servers on etcd or PostgreSQL, to a file",
    )
    .addHelpText("after", EXPORT_HELP);
  addMachinesOption(addLocationOptions(command, "data directory of the stopped node"))
    .argument("<file>", "file to create, or - for standard output")
    .option("--with-undecided", "has no effect, because an export always includes these entries")
    .option("--json", "print JSON")
    .action(async (file: string, flags: ExportFlags) => {
      const location = await resolveExistingLocation(command);
      checkOutput(file);
      const { exportBytes } = await import("../../oracle/portable.ts");
      const { readStopped } = await import("../../recovery/state/location.ts");
      const { describeContents, describePosition } = await import(
        "../../recovery/state/stopped-node.ts"
      );
      const { tables, stopped, loss } = await readStopped(location, {
        // Clients may have received the numbers of entries that this node has not seen decided.
        withUndecided: true,
        instances: await loadMachines(flags),
        reporter: stderrReporter,
      });
      // A state that may lack values must not become importable as if it were complete. A date in
      // the future would hide the lead of its clock.
      const chunks =
        loss === undefined
          ? exportBytes(tables, Date.now())
          : exportBytes(tables, Math.min(tables.clock, Date.now()), {});
      const bytes = await writeOutput(file, chunks);
      const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
      const through = stopped && { through: stopped.through, undecided: stopped.undecided };
      const leftOut = stopped?.channels ?? [];
      const value = { file, bytes, highWater, sequences, leases, ...through, loss };
      const lines = [
        `exported ${describeLocation(location)} to ${outputName(file)}: ${describeContents(tables)}, ${bytes} bytes`,
        ...(stopped === undefined ? [] : [`the state ${describePosition(stopped)}`]),
        ...(leftOut.length === 0
          ? []
          : [`warning: the file contains only the oracle, and leaves out ${leftOut.join(", ")}`]),
        ...(loss === undefined
          ? []
          : [
              `warning: ${loss}. The file is a backup: importing it requires --sequences or --skip`,
            ]),
      ];
      const report = addWarnings(
        { value: { ...value, ...(leftOut.length > 0 && { leftOut }) }, lines },
        stopped?.hasPeers ? [MEMBER_WARNING] : [],
      );
      await printAlongside(file, flags, report.value, report.lines);
    });
}

/** `tsoracle backup`: copies the state of a running server or cluster to a file. */
import type { Command } from "commander";
import { addConnectionOptions, type ConnectionFlags } from "../remote/connection.ts";

const HELP = `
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
    .addHelpText("after", HELP)
    .argument("<file>", "file to create, or - for standard output")
    .action(async (file: string, flags: ConnectionFlags) => {
      const { checkOutput, outputName, printAlongside } = await import("../io/output-files.ts");
      checkOutput(file);
      const { withLeader } = await import("../remote/leader-calls.ts");
      const { backUpState } = await import("../../recovery/import.ts");
      const { head, bytes, sha256 } = await withLeader(flags, (calls) => backUpState(calls, file));
      const { exportedAtMs, running, ...holds } = head;
      const at = new Date(exportedAtMs).toISOString();
      await printAlongside(file, flags, { file, at, ...running, ...holds, bytes, sha256 }, [
        `backed up ${flags.endpoints.join(", ")} to ${outputName(file)}: ${holds.sequences} sequences, ${holds.leases} leases, high water ${holds.highWater} ms, ${bytes} bytes`,
        `the state ${running?.entry === undefined ? "" : `after entry ${running.entry} of cluster ${running.clusterId}, `}at ${at}`,
        `sha256 ${sha256}`,
      ]);
    });
}

/** `tsoracle recover` and `set-addresses`, which change the directory of a stopped node. */
import type { Command } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import type { GrantedSince } from "../../recovery/plan.ts";
import type { ProbeOptions } from "../../recovery/probe.ts";
import type { Reporter } from "../../recovery/reporter.ts";
import { checkDataDir, checkOwner } from "../io/input-files.ts";
import { print } from "../io/print.ts";
import { stderrReporter } from "../io/progress.ts";
import { option } from "../options/config.ts";
import { addMachinesOption, loadMachines, type MachinesFlags } from "../options/machines.ts";
import {
  addRestoreOptions,
  type RestoreFlags,
  readGrantedSince,
} from "../options/restore-options.ts";
import { addPeerTlsOptions, type PeerTlsFlags } from "../options/tls.ts";

const RECOVER_HELP = `
Use this command only if a majority of the data directories is lost. If a
majority is still readable, start those nodes instead.

Stop all surviving nodes and run \`tsoracle doctor\` on each. Choose the directory
with the highest \`accepted\` ballot (on a tie, the longest log). The other
directories must never be used again: delete them first.

The node keeps its entire log and becomes the only member of a new cluster.
Entries that only the lost nodes stored are gone, so specify --sequences, --skip
or both, or else --nothing-is-missing:
  --sequences FILE      keys and next values from your own records, in the
                        format of \`seq init --from\`
  --skip N              advance each sequence by at least N values
  --nothing-is-missing  nothing was issued after the last entry on this disk
Without any of these options, the command only shows what the disk contains.

While this node is the only voter, you can run the command again, for example
with a corrected list. It only raises values. --skip always counts from the
values before the first run, so repeated runs are not cumulative.`;

/** The flags of a command that changes the directory of a stopped node. */
interface OfflineFlags extends PeerTlsFlags {
  readonly dataDir: string;
  readonly oldMachinesAreOff?: boolean;
  readonly json?: boolean;
}

interface RecoverFlags extends OfflineFlags, RestoreFlags, MachinesFlags {
  readonly nothingIsMissing?: boolean;
}

export function addRecover(program: Command): void {
  const command = program
    .command("recover")
    .description("recover from quorum loss using one surviving node")
    .addHelpText("after", RECOVER_HELP);
  addMachinesOption(addRestoreOptions(addOfflineOptions(command)))
    .option("--nothing-is-missing", "confirm that this disk contains everything that was issued")
    .action(async (flags: RecoverFlags) => {
      await checkDataDir(flags.dataDir);
      const since = await readRestoreFlags(flags);
      await checkOwner(flags.dataDir);
      const { recover } = await import("../../recovery/quorum-loss/recover.ts");
      const { value, lines } = await recover({
        ...offlineOptions(flags),
        since,
        instances: await loadMachines(flags),
        // With --json, the final report includes this information.
        onDisk: async (found) => {
          if (flags.json !== true || since === undefined)
            await print(flags, found.value, found.lines);
        },
      });
      await print(flags, value, lines);
    });
}

/** Reads the options that describe what the disk is missing. Returns `undefined` if none is set. */
async function readRestoreFlags(flags: RecoverFlags): Promise<GrantedSince | undefined> {
  const isMissing = flags.sequences !== undefined || flags.skip !== undefined;
  const isComplete = flags.nothingIsMissing === true;
  if (isMissing && isComplete)
    throw usageError("--nothing-is-missing cannot be combined with --sequences FILE or --skip N");
  return isMissing || isComplete ? readGrantedSince(flags) : undefined;
}

const SET_ADDRESSES_HELP = `
Stop all nodes, run this command on each of them with the same list, and then
start them. If the nodes have moved to other machines, the old machines must
stay off: a second running copy of a data directory can break the promises that
the first copy has made. With peer TLS, each node's certificate must be valid
for the host of its new address.`;

export function addSetAddresses(program: Command): void {
  addOfflineOptions(program.command("set-addresses"))
    .description("change the peer addresses of a stopped cluster")
    .addHelpText("after", SET_ADDRESSES_HELP)
    .addOption(
      option(
        "--peers <list>",
        "new peer addresses of all nodes, as for `serve paxos`: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT",
      ).makeOptionMandatory(),
    )
    .action(async (flags: OfflineFlags & { readonly peers: string }) => {
      await checkDataDir(flags.dataDir);
      const { setAddresses } = await import("../../recovery/set-addresses.ts");
      const { readNodeList } = await import("../options/node-addresses.ts");
      const { node, clusterId, version, members } = await setAddresses({
        ...offlineOptions(flags),
        readList: (self) => readNodeList("--peers", flags.peers, self),
      });
      await print(flags, { node, cluster: clusterId, configuration: version, members }, [
        `node ${node} of cluster ${clusterId} now uses the peer addresses ${members}`,
        "Run the same command on every other node, then start them. The old machines must stay off",
      ]);
    });
}

function addOfflineOptions(command: Command): Command {
  command.addOption(
    option("--data-dir <dir>", "data directory of the stopped node").makeOptionMandatory(),
  );
  return addPeerTlsOptions(command, "PEM certificate of this node, if the cluster uses peer TLS")
    .option(
      "--old-machines-are-off",
      "continue even if an unidentified process is listening at a node's address",
    )
    .option("--json", "print JSON");
}

function offlineOptions(
  flags: OfflineFlags,
): ProbeOptions & { readonly dataDir: string; readonly reporter: Reporter } {
  return {
    dataDir: flags.dataDir,
    oldMachinesAreOff: flags.oldMachinesAreOff === true,
    readTls: async (address) => {
      const { hostOf } = await import("../options/node-addresses.ts");
      const { readPeerTls } = await import("../options/peer-tls.ts");
      return (await readPeerTls(flags, hostOf(address)))?.tls;
    },
    reporter: stderrReporter,
  };
}

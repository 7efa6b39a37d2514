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
import {
  addMissingOptions,
  type MissingFlags,
  readGrantedSince,
} from "../options/missing-options.ts";
import { addPeerTlsOptions, type PeerTlsFlags } from "../options/tls.ts";

const RECOVER_HELP = `
Only if fewer than a majority of the nodes' directories can still be read: start
those nodes otherwise. Stop all that is left, run \`tsoracle doctor\` on each, and
use the directory with the highest \`accepted\`, then the longest log. The others
must never be used again: delete them first.

The node keeps its whole log, and is then the only one of a new cluster. What the
lost nodes alone knew is gone, so give one or both of the first two, or the third:
  --sequences FILE      keys and next values from your own records, as for
                        \`seq init --from\`
  --skip N              each sequence continues at least N values later
  --nothing-is-missing  nothing was granted after the last entry on this disk
Without any, it only shows what the disk holds.

The command can be repeated, also with a corrected list, while this node is the
only voter. It only raises values. --skip always counts from the values before
the first run, so repeating it does not add up.`;

/** The flags of a command that changes the directory of a stopped node. */
interface OfflineFlags extends PeerTlsFlags {
  readonly dataDir: string;
  readonly oldMachinesAreOff?: boolean;
  readonly json?: boolean;
}

interface RecoverFlags extends OfflineFlags, MissingFlags {
  readonly nothingIsMissing?: boolean;
}

export function addRecover(program: Command): void {
  const command = program
    .command("recover")
    .description("recover from quorum loss using one surviving node")
    .addHelpText("after", RECOVER_HELP);
  addMissingOptions(addOfflineOptions(command))
    .option("--nothing-is-missing", "this disk has everything that was granted")
    .action(async (flags: RecoverFlags) => {
      await checkDataDir(flags.dataDir);
      const since = await readAnswer(flags);
      await checkOwner(flags.dataDir);
      const { recover } = await import("../../recovery/quorum-loss/recover.ts");
      const { value, lines } = await recover({
        ...offlineOptions(flags),
        since,
        // with --json, the final report includes it
        onDisk: async (found) => {
          if (flags.json !== true || since === undefined)
            await print(flags, found.value, found.lines);
        },
      });
      await print(flags, value, lines);
    });
}

/** What the operator says that the disk lacks; `undefined` if nothing is said. */
async function readAnswer(flags: RecoverFlags): Promise<GrantedSince | undefined> {
  const isMissing = flags.sequences !== undefined || flags.skip !== undefined;
  const isComplete = flags.nothingIsMissing === true;
  if (isMissing && isComplete)
    throw usageError("--nothing-is-missing contradicts --sequences FILE and --skip N");
  return isMissing || isComplete ? readGrantedSince(flags) : undefined;
}

const SET_ADDRESSES_HELP = `
Stop all nodes, run this on each of them with the same list, and start them. If
they have moved to other machines, the old ones must stay off: a second running
copy of a directory can forget what the first one has promised. With TLS, the
certificate of a node must name the host of its new address.`;

export function addSetAddresses(program: Command): void {
  addOfflineOptions(program.command("set-addresses"))
    .description("give the nodes of a stopped cluster new addresses for each other")
    .addHelpText("after", SET_ADDRESSES_HELP)
    .addOption(
      option(
        "--peers <list>",
        "new addresses of all nodes, as for `serve paxos`: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT",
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
        `node ${node} of cluster ${clusterId} reaches the others at ${members}`,
        "Run the same command on every other node, then start them. The old machines must stay off",
      ]);
    });
}

function addOfflineOptions(command: Command): Command {
  command.addOption(
    option("--data-dir <dir>", "directory of the stopped node").makeOptionMandatory(),
  );
  return addPeerTlsOptions(command, "PEM certificate of this node, if the nodes use TLS")
    .option(
      "--old-machines-are-off",
      "continue although something answers at the address of a node and does not identify itself",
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

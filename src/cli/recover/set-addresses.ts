/** `tsoracle set-addresses`: gives the nodes of a stopped cluster new addresses. */
import { type Command, Option } from "commander";
import { checkDataDir } from "../io/input-files.ts";
import { print } from "../io/print.ts";
import { option } from "../options/config.ts";
import type { PeerTlsFlags } from "../options/peer-tls.ts";

const HELP = `
Stop all nodes, run this on each of them with the same list, and start them. If
they have moved to other machines, the old ones must stay off: a second running
copy of a directory can forget what the first one has promised.`;

export interface SetAddressesFlags extends PeerTlsFlags {
  readonly dataDir: string;
  readonly peers: string;
  readonly oldMachinesAreOff?: boolean;
  readonly json?: boolean;
}

export function addSetAddresses(program: Command): void {
  program
    .command("set-addresses")
    .description("give the nodes of a stopped cluster new addresses for each other")
    .addHelpText("after", HELP)
    .addOption(option("--data-dir <dir>", "directory of the stopped node").makeOptionMandatory())
    .addOption(
      option(
        "--peers <list>",
        "new addresses of all nodes, as for `serve paxos`: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT",
      ).makeOptionMandatory(),
    )
    .addOption(
      option(
        "--peer-tls-cert <file>",
        "PEM certificate of this node, if the nodes use TLS; it must name the host of its new address",
      ),
    )
    .addOption(option("--peer-tls-key <file>", "PEM key of --peer-tls-cert"))
    .addOption(option("--peer-tls-ca <file>", "PEM authorities of the nodes' certificates"))
    .addOption(
      new Option(
        "--old-machines-are-off",
        "go on although something answers at an address of this node and does not say what it is",
      ),
    )
    .option("--json", "print JSON")
    .action(async (flags: SetAddressesFlags) => {
      await checkDataDir(flags.dataDir);
      const { setAddresses } = await import("../../recovery/set-addresses.ts");
      const { node, clusterId, version, members } = await setAddresses(flags);
      await print(flags, { node, cluster: clusterId, configuration: version, members }, [
        `node ${node} of cluster ${clusterId} reaches the others at ${members}`,
        "Run the same command on every other node, then start them. The old machines must stay off",
      ]);
    });
}

/** `tsoracle recover`: a cluster that has lost a majority of its disks goes on from one of them. */
import { type Command, Option } from "commander";
import { checkDataDir } from "../io/input-files.ts";
import { option } from "../options/config.ts";
import { addMissingOptions, type MissingFlags } from "../options/missing-options.ts";
import type { PeerTlsFlags } from "../options/peer-tls.ts";

const HELP = `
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

export interface RecoverFlags extends PeerTlsFlags, MissingFlags {
  readonly dataDir: string;
  readonly nothingIsMissing?: boolean;
  readonly oldMachinesAreOff?: boolean;
  readonly json?: boolean;
}

export function addRecover(program: Command): void {
  const command = program
    .command("recover")
    .description("let a cluster that has lost a majority of its disks go on from one of them")
    .addHelpText("after", HELP)
    .addOption(option("--data-dir <dir>", "directory of the stopped node").makeOptionMandatory());
  addMissingOptions(command)
    .option("--nothing-is-missing", "this disk has everything that was granted")
    .addOption(
      option("--peer-tls-cert <file>", "PEM certificate of this node, if the nodes use TLS"),
    )
    .addOption(option("--peer-tls-key <file>", "PEM key of --peer-tls-cert"))
    .addOption(option("--peer-tls-ca <file>", "PEM authorities of the nodes' certificates"))
    .addOption(
      new Option(
        "--old-machines-are-off",
        "go on although something answers at the address of a node and does not say what it is",
      ),
    )
    .option("--json", "print JSON")
    .action(async (flags: RecoverFlags) => {
      await checkDataDir(flags.dataDir);
      const { recover } = await import("../../recovery/quorum-loss/recover.ts");
      await recover(flags);
    });
}

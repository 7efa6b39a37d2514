/** `tsoracle admin`: shows and changes the membership of a running cluster. */
import type { Command } from "commander";
import { print } from "../io/print.ts";
import { addPeerTlsOptions } from "../options/tls.ts";
import { parseAddress, parseWhole } from "../options/values.ts";
import { addConnectionOptions } from "../remote/connection.ts";
import type { ChangeReport } from "./changes.ts";
import type { AdminCluster, AdminFlags } from "./cluster.ts";

const HELP = `
Membership changes are sent to the peer port, which the nodes use to reach each
other. Run them on a machine that can reach that port, such as one of the nodes.
Every change is safe to retry, even after an interruption.

To add a machine, start it with \`tsoracle serve paxos --join HOST:PORT,...\`. It
joins as a learner, which has no vote until you promote it.`;

export function addAdmin(program: Command): void {
  const admin = program
    .command("admin")
    .description("show and change the membership of a cluster")
    .addHelpText("after", HELP);
  addConnectionOptions(admin.command("members"))
    .description("list the members with their roles, addresses and replication lag")
    .action(async (flags: AdminFlags) => {
      await (await import("./views.ts")).showMembers(flags);
    });
  addConnectionOptions(admin.command("capabilities"))
    .description("show which log formats each member supports, and any machines")
    .action(async (flags: AdminFlags) => {
      await (await import("./views.ts")).showCapabilities(flags);
    });
  const id = ["<node>", "ID of the member", parseWhole(1, 0xffff_ffff)] as const;
  const address = ["<host:port>", "peer address of the node", parseAddress] as const;
  addChangeOptions(admin.command("add-learner"))
    .description("add a node that was started with `--join wait` as a learner")
    .argument(...address)
    .action(async (at: string, flags: AdminFlags) => {
      const { addLearner } = await import("./changes.ts");
      await run(flags, (cluster) => addLearner(cluster, at));
    });
  for (const [type, description] of [
    ["promote", "promote a learner to a voter"],
    ["demote", "demote a voter to a learner, which still receives the log"],
    ["remove", "remove a member permanently; its ID is never reused"],
  ] as const) {
    addChangeOptions(admin.command(type))
      .description(description)
      .argument(...id)
      .action(async (node: number, flags: AdminFlags) => {
        const { changeMember } = await import("./changes.ts");
        await run(flags, (cluster) => changeMember(cluster, type, node));
      });
  }
  addChangeOptions(admin.command("replace"))
    .description("replace a member with a node that has joined, once that node has caught up")
    .argument("<old>", "ID of the member to remove", parseWhole(1, 0xffff_ffff))
    .argument("<new>", "ID of the member that replaces it", parseWhole(1, 0xffff_ffff))
    .option("--force", "replace a healthy voter although another voter is down")
    .action(async (old: number, fresh: number, flags: AdminFlags & { force?: boolean }) => {
      const { replaceMember } = await import("./replace.ts");
      await run(flags, (cluster) => replaceMember(cluster, { old, fresh, force: flags.force }));
    });
  addChangeOptions(admin.command("set-address"))
    .description("change the peer address of a member that is down or has moved")
    .argument(...id)
    .argument(...address)
    .action(async (node: number, at: string, flags: AdminFlags) => {
      const { setAddress } = await import("./changes.ts");
      await run(flags, (cluster) => setAddress(cluster, node, at));
    });
}

async function run(
  flags: AdminFlags,
  command: (cluster: AdminCluster) => Promise<ChangeReport>,
): Promise<void> {
  const { createAdminCluster } = await import("./cluster.ts");
  const { value, line } = await command(createAdminCluster(flags));
  await print(flags, value, [line]);
}

/** Adds the options of a command that changes the membership. */
function addChangeOptions(command: Command): Command {
  return addPeerTlsOptions(
    addConnectionOptions(command),
    "PEM certificate of any node, if the cluster uses peer TLS",
  );
}

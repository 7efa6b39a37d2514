/** `tsoracle admin`: the members of a running cluster. */
import type { Command } from "commander";
import { print } from "../io/print.ts";
import { addPeerTlsOptions } from "../options/tls.ts";
import { parseAddress, parseWhole } from "../options/values.ts";
import { addConnectionOptions } from "../remote/connection.ts";
import type { ChangeReport } from "./changes.ts";
import type { AdminCluster, AdminFlags } from "./cluster.ts";

const HELP = `
Changes go to the port on which the nodes reach each other: run them where that
port can be reached, on one of the nodes for example. Each can be repeated, also
after it was interrupted. A new machine joins by itself: tsoracle serve paxos
--join HOST:PORT,...`;

export function addAdmin(program: Command): void {
  const admin = program
    .command("admin")
    .description("show and change the members of a cluster")
    .addHelpText("after", HELP);
  addConnectionOptions(admin.command("members"))
    .description("show the members, and who has the whole log")
    .action(async (flags: AdminFlags) => {
      await (await import("./views.ts")).showMembers(flags);
    });
  addConnectionOptions(admin.command("capabilities"))
    .description("show which formats of the log each member reads")
    .action(async (flags: AdminFlags) => {
      await (await import("./views.ts")).showCapabilities(flags);
    });
  const id = ["<node>", "id of a member", parseWhole(1, 0xffff_ffff)] as const;
  const address = ["<host:port>", "where the other nodes reach it", parseAddress] as const;
  changing(admin.command("add-learner"))
    .description("let a node join that was started with `--join wait`")
    .argument(...address)
    .action(async (at: string, flags: AdminFlags) => {
      const { addLearner } = await import("./changes.ts");
      await run(flags, (cluster) => addLearner(cluster, at));
    });
  for (const [type, description] of [
    ["promote", "give a learner a vote"],
    ["demote", "take a member's vote, and go on sending it everything"],
    ["remove", "remove a member for good; its id is never used again"],
  ] as const) {
    changing(admin.command(type))
      .description(description)
      .argument(...id)
      .action(async (node: number, flags: AdminFlags) => {
        const { changeMember } = await import("./changes.ts");
        await run(flags, (cluster) => changeMember(cluster, type, node));
      });
  }
  changing(admin.command("replace"))
    .description("give the place of a member to another that has joined, once it has caught up")
    .argument("<old>", "id of the member that leaves", parseWhole(1, 0xffff_ffff))
    .argument("<new>", "id of the one that takes its place", parseWhole(1, 0xffff_ffff))
    .action(async (old: number, fresh: number, flags: AdminFlags) => {
      const { replaceMember } = await import("./replace.ts");
      await run(flags, (cluster) => replaceMember(cluster, { old, fresh }));
    });
  changing(admin.command("set-address"))
    .description("change where the other nodes reach a member that is down or has moved")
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
  const { clusterOf } = await import("./cluster.ts");
  const { value, line } = await command(clusterOf(flags));
  await print(flags, value, [line]);
}

/** The options of a command that changes something. */
function changing(command: Command): Command {
  return addPeerTlsOptions(
    addConnectionOptions(command),
    "PEM certificate of a node, if the nodes use TLS",
  );
}

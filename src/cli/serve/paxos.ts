/** `tsoracle serve paxos`: one node of a cluster whose state is in a replicated log. */
import { type Command, Option } from "commander";
import { FOUNDER_ID_MAX } from "../../base/ids.ts";
import { option } from "../options/config.ts";
import { addPeerTlsOptions } from "../options/tls.ts";
import { parseAddress, parseDurationBetween, parseWhole } from "../options/values.ts";
import { addServeOptions, readServeFlags, type ServePaxosFlags } from "./options.ts";

export function addServePaxos(serveCommand: Command): void {
  const command = serveCommand
    .command("paxos")
    .description("run one node of a cluster; start it with the same options every time")
    .addOption(
      option("--node-id <n>", "this node's number in --peers").argParser(
        parseWhole(1, FOUNDER_ID_MAX),
      ),
    )
    .addOption(
      option(
        "--peers <list>",
        "addresses that the nodes use to reach each other, the same list on all: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT",
      ),
    )
    .addOption(
      option(
        "--tso-peers <list>",
        "addresses that clients use to reach the nodes, in the same form",
      ),
    )
    .addOption(option("--data-dir <dir>", "directory for this node's data; created if missing"))
    .addOption(
      option(
        "--peer-listen <host:port>",
        "address to serve the other nodes on (default: this node's address in --peers)",
      ).argParser(parseAddress),
    )
    .addOption(
      option(
        "--join <list>",
        "join a running cluster through these nodes, where they listen for their peers: HOST:PORT,HOST:PORT; `wait` waits for `tsoracle admin add-learner`. With --peers, only where that cluster is formed and does not know this disk",
      ),
    )
    .addOption(
      option(
        "--peer-advertise <host:port>",
        "address at which the other nodes reach this one (default: its address in --peers, or --peer-listen)",
      ).argParser(parseAddress),
    )
    .addOption(
      option(
        "--advertise <host:port>",
        "address at which clients reach this node (default: its address in --tso-peers, or --listen)",
      ).argParser(parseAddress),
    )
    .addOption(
      option(
        "--admin-listen <host:port>",
        "address to serve tsoracle.admin.v1 on, for tools made for tsoracle in Rust. It only reads, but has no TLS and no password: only administrators should be able to reach it",
      ).argParser(parseAddress),
    )
    .addOption(
      option(
        "--tick-interval <time>",
        "unit of the log's timeouts, the same on all nodes: an election starts after the leader was silent for 100 to 200 ticks",
      )
        .argParser(parseDurationBetween("1ms", "1s"))
        .default(10, "10ms"),
    )
    .addOption(
      option("--storage <engine>", "storage engine of the log; cannot change after the first start")
        .choices(["wal", "rocksdb"])
        .default("wal"),
    )
    .addOption(
      option(
        "--move-from <dir>",
        "begin a cluster with the data of a stopped `serve file`: its --state-dir, which can never serve again; ignored once this is done",
      ),
    )
    .addOption(new Option("--init", "let a --peers list of one node form a new cluster"));
  addPeerTlsOptions(
    command,
    "PEM certificate of this node, for connections between nodes; it must name the host of its address in --peers",
  )
    .addOption(
      option(
        "--peer-tls-optional",
        "also connect to nodes without TLS, while a running cluster moves to TLS or back",
      ),
    )
    .addOption(
      option(
        "--allow-insecure-peer",
        "allow a --peer-listen without TLS that other machines can reach: anyone who can connect can impersonate a node",
      ),
    );
  const listen = option(
    "--listen <host:port>",
    "address to serve clients on (default: this node's address in --tso-peers)",
  );
  addServeOptions(command, listen).action(async (_: unknown, command: Command) => {
    const flags = await readServeFlags<ServePaxosFlags>(command);
    const { runNode } = await import("./cluster-node.ts");
    await runNode(flags);
  });
}

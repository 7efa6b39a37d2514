/** `tsoracle serve etcd`: one of several servers whose state is in an etcd cluster. */
import type { Command, Option } from "commander";
import { option } from "../options/config.ts";
import { parseAddress, parseDurationBetween } from "../options/values.ts";
import { addServeOptions, readServeFlags, type ServeFlags } from "./options.ts";

/** How to reach etcd. Commands that only read its keys have these, too. */
export interface EtcdFlags {
  readonly etcdEndpoints?: string;
  readonly etcdPrefix: string;
  readonly etcdUser?: string;
  readonly etcdPasswordFile?: string;
  readonly etcdCa?: string;
  readonly etcdCert?: string;
  readonly etcdKey?: string;
}

/** Describes `--etcd-endpoints`. */
const ENDPOINTS =
  "client addresses of all members of the etcd cluster: HOST:PORT,HOST:PORT,HOST:PORT";

export interface ServeEtcdFlags extends ServeFlags, EtcdFlags {
  readonly advertise?: string;
  readonly etcdLease: number;
}

export function addServeEtcd(serveCommand: Command): void {
  const command = addEtcdOptions(
    serveCommand
      .command("etcd")
      .description(
        "run one of several servers that keep their state in an etcd cluster; one of them serves",
      )
      .addOption(
        option(
          "--advertise <host:port>",
          "address at which clients reach this server (default: that of --listen)",
        ).argParser(parseAddress),
      )
      .addOption(
        option(
          "--etcd-lease <time>",
          "another server takes over when this one has been silent for this long",
        )
          .argParser(parseDurationBetween("2s", "60s"))
          .default(3_000, "3s"),
      ),
  );
  const listen = option("--listen <host:port>", "address to serve clients on");
  addServeOptions(command, listen.default("127.0.0.1:50551")).action(
    async (_: unknown, command: Command) => {
      const flags = await readServeFlags<ServeEtcdFlags>(command);
      const { runEtcdServer } = await import("./etcd-server.ts");
      await runEtcdServer(flags);
    },
  );
}

export function addEtcdOptions(
  command: Command,
  endpoints: Option = option("--etcd-endpoints <list>", ENDPOINTS),
): Command {
  return command
    .addOption(endpoints)
    .addOption(
      option(
        "--etcd-prefix <prefix>",
        "what the oracle's keys begin with; nothing else may write below it",
      ).default("/tsoracle/"),
    )
    .addOption(
      option("--etcd-user <name>", "user of etcd, who may read and write below the prefix"),
    )
    .addOption(option("--etcd-password-file <file>", "file with that user's password"))
    .addOption(
      option("--etcd-ca <file>", "PEM authorities to trust for etcd; turns TLS to etcd on"),
    )
    .addOption(option("--etcd-cert <file>", "PEM certificate for etcd, if it asks for one"))
    .addOption(option("--etcd-key <file>", "PEM key of --etcd-cert"));
}

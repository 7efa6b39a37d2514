/** `tsoracle serve etcd`: runs one of several servers that store their state in etcd. */

import type { Command } from "commander";
import { usageError } from "../../base/exit-codes.ts";
import { option } from "../options/config.ts";
import { addEtcdOptions, type EtcdFlags, etcdOptions } from "../options/etcd-options.ts";
import { parseAddress, parseDurationBetween } from "../options/values.ts";
import { addServeOptions, readServeFlags, type ServeFlags } from "./options.ts";

interface ServeEtcdFlags extends ServeFlags, EtcdFlags {
  readonly advertise?: string;
  readonly etcdLease: number;
}

export function addServeEtcd(serveCommand: Command): void {
  const command = addEtcdOptions(
    serveCommand
      .command("etcd")
      .description(
        "run a server that stores its state in etcd; of the servers that share the state, one is the leader and the others stand by",
      )
      .addOption(
        option(
          "--advertise <host:port>",
          "address that clients use to reach this server (default: --listen)",
        ).argParser(parseAddress),
      )
      .addOption(
        option(
          "--etcd-lease <time>",
          "TTL of the leader's etcd lease: another server takes over if the leader is unresponsive for this long",
        )
          .argParser(parseDurationBetween("2s", "60s"))
          .default(3_000, "3s"),
      ),
  );
  const listen = option("--listen <host:port>", "address to listen on for clients");
  addServeOptions(command, listen.default("127.0.0.1:50551")).action(
    async (_: unknown, command: Command) => {
      await runEtcdServer(await readServeFlags<ServeEtcdFlags>(command));
    },
  );
}

async function runEtcdServer(flags: ServeEtcdFlags): Promise<void> {
  const options = await etcdOptions(flags);
  const advertise = flags.advertise ?? flags.listen;
  if (flags.advertise === undefined && /^(?:0\.0\.0\.0|\[[0:]+\]):/.test(advertise))
    throw usageError(
      `clients cannot connect to the wildcard address in --listen ${advertise}: add --advertise HOST:PORT with this machine's host name`,
    );
  if (/:0+$/.test(advertise))
    throw usageError(
      `port 0 in ${advertise} is not allowed, because the other servers redirect clients to this address: specify a fixed port`,
    );
  const { storeDriver } = await import("../../oracle/drivers/store.ts");
  const { etcdStore } = await import("../../stores/etcd/store.ts");
  const { runServer } = await import("./run-server.ts");
  await runServer(flags, async (logger) => {
    const store = etcdStore({
      ...options,
      advertise,
      leaseSeconds: Math.ceil(flags.etcdLease / 1_000),
      logger,
    });
    try {
      await store.check();
    } catch (error) {
      await store.close();
      throw error;
    }
    const driver = storeDriver(store);
    return { driver, handOver: () => store.resign(), close: () => driver.close() };
  });
}

/** `tsoracle serve etcd`: one of several servers whose state is in an etcd cluster. */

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
      await runEtcdServer(await readServeFlags<ServeEtcdFlags>(command));
    },
  );
}

async function runEtcdServer(flags: ServeEtcdFlags): Promise<void> {
  const options = await etcdOptions(flags);
  const advertise = flags.advertise ?? flags.listen;
  if (flags.advertise === undefined && /^(?:0\.0\.0\.0|\[[0:]+\]):/.test(advertise))
    throw usageError(
      `--listen ${advertise} is no address that clients can connect to: add --advertise HOST:PORT with this machine's name`,
    );
  if (/:0+$/.test(advertise))
    throw usageError(
      `port 0 in ${advertise}: the other servers refer clients to it, so name a port`,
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

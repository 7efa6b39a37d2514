/** Runs a server for `tsoracle serve etcd`. */
import { storeDriver } from "../../oracle/drivers/store.ts";
import { etcdStore } from "../../stores/etcd/store.ts";
import { usageError } from "../io/exit-codes.ts";
import { etcdOptions } from "../options/etcd-options.ts";
import type { ServeEtcdFlags } from "./etcd.ts";
import { runServer } from "./run-server.ts";

export async function runEtcdServer(flags: ServeEtcdFlags): Promise<void> {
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

import { afterAll, beforeAll, describe, test } from "vitest";
import { type EtcdStore, etcdStore } from "../../../../../src/backends/stores/etcd/index.ts";
import { fenceCodec, Keys } from "../../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../../src/backends/stores/etcd/members.ts";
import {
  get,
  put,
  readBy,
  transaction,
} from "../../../../../src/backends/stores/etcd/transactions.ts";
import { GrpcMember, METHODS } from "../../../../../src/backends/stores/etcd/wire.ts";
import type { ConsensusDriver } from "../../../../../src/oracle/driver.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import {
  type DriverUnderTest,
  driverConformance,
} from "../../../../../src/testing/conformance/driver.ts";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { initialiseStore } from "../../../../support/stores/store-oracles.ts";
import { isMissing } from "../../../../support/tools.ts";

describe.skipIf(isMissing("etcd"))("the oracle on three members of etcd", () => {
  let etcd: EtcdCluster;
  let oracles = 0;

  beforeAll(async () => {
    etcd = await EtcdCluster.start();
  });
  afterAll(() => etcd.close());

  /**
   * Raises the fence, as another server does that has campaigned. That one never leads, so the
   * store under test takes over again when its lease has ended.
   */
  async function depose(prefix: string): Promise<void> {
    const { fence } = new Keys(prefix);
    const members = new EtcdMembers(
      etcd.endpoints.map((endpoint) => new GrpcMember(endpoint, undefined)),
      undefined,
    );
    const ask = (operation: Parameters<typeof transaction>[1][number]) =>
      members.callWithRetry(METHODS.txn, transaction([], [operation], []), { timeoutMs: 10_000 });
    const value = readBy(await ask(get(fence)), 0)?.value;
    if (value === undefined) throw new Error("no server has led yet");
    const next = fenceCodec.decode(value).reign + 1n;
    await ask(put(fence, fenceCodec.encode({ reign: next, instance: "another" })));
    members.close();
  }

  async function make(): Promise<DriverUnderTest> {
    oracles += 1;
    const prefix = `/oracle-${oracles}/`;
    await initialiseStore(["--etcd-endpoints", etcd.endpoints.join(), "--etcd-prefix", prefix]);
    const open = (): { readonly store: EtcdStore; readonly driver: ConsensusDriver } => {
      const store = etcdStore({
        endpoints: etcd.endpoints,
        advertise: "127.0.0.1:1",
        prefix,
        leaseSeconds: 2,
      });
      return { store, driver: storeDriver(store) };
    };
    let { driver } = open();
    return {
      driver,
      reopen: async () => {
        await driver.close();
        ({ driver } = open());
        return driver;
      },
      depose: () => depose(prefix),
      lead: () => undefined,
    };
  }

  for (const { name, run } of driverConformance(make)) test(name, run);
});

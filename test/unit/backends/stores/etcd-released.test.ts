/** State that earlier builds have left in etcd: every later build opens it, and grants on. */
import { readFileSync } from "node:fs";
import { afterEach, expect, test } from "vitest";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../../src/backends/stores/etcd/store.ts";
import { put, transaction } from "../../../../src/backends/stores/etcd/transactions.ts";
import { METHODS } from "../../../../src/backends/stores/etcd/wire.ts";
import { OracleClient } from "../../../../src/client/index.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { storeDriver } from "../../../../src/oracle/drivers/store.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import { FakeEtcd } from "../../../support/etcd/fake-etcd.ts";

interface Fixture {
  readonly lastTimestamp: string;
  /** Values in base64. */
  readonly keys: Readonly<Record<string, string>>;
}

const cleanups: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean();
});

test.each(["etcd-1"])("opens the stored state of the fixture %s", async (folder) => {
  const file = new URL(`../../../fixtures/released/${folder}/etcd.json`, import.meta.url);
  const { keys, lastTimestamp } = JSON.parse(readFileSync(file, "utf8")) as Fixture;
  const members = new EtcdMembers(new FakeEtcd(createPrng(1), [3, 6, 9]).members(1), undefined);
  // without the key of the server that served: that one is gone
  const left = Object.entries(keys).filter(([key]) => key !== "/tsoracle/leader");
  const puts = left.map(([key, value]) => put(Buffer.from(key), Buffer.from(value, "base64")));
  await members.call(METHODS.txn, transaction([], puts, []), { timeoutMs: 1_000 });

  const store = new StoreOnEtcd(members, {
    advertise: "127.0.0.1:1",
    leaseSeconds: 2,
    create: false,
    logger: silentLogger,
    prefix: "/tsoracle/",
  });
  const driver = storeDriver(store);
  cleanups.push(() => driver.close());
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0" });
  cleanups.push(() => server.close({ graceMs: 0 }));
  const client = OracleClient.connect([server.address ?? ""]);
  cleanups.push(() => client.close());

  expect(await client.getTs()).toBeGreaterThan(BigInt(lastTimestamp));
  expect(await client.getSeq("invoices")).toMatchObject({ start: 42n });
  expect(await client.getSeq("Rechnungen/2026 Köln")).toMatchObject({ start: 7n });
  expect(driver.view().leaseCount).toBe(1);
});

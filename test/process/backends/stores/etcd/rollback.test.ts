/** A real etcd goes back in time while servers run. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, describe, expect, test } from "vitest";
import { openEtcd } from "../../../../../src/backends/stores/etcd/administration.ts";
import { etcdStore } from "../../../../../src/backends/stores/etcd/index.ts";
import {
  put,
  removeRange,
  transaction,
} from "../../../../../src/backends/stores/etcd/transactions.ts";
import { GrpcMember, METHODS } from "../../../../../src/backends/stores/etcd/wire.ts";
import { OracleClient } from "../../../../../src/client/index.ts";
import { storeDriver } from "../../../../../src/oracle/drivers/store.ts";
import { DriverFixture } from "../../../../../src/testing/conformance/driver-fixture.ts";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { EtcdOracles } from "../../../../support/etcd/etcd-oracles.ts";
import { Processes } from "../../../../support/processes/server-process.ts";
import { isMissing } from "../../../../support/tools.ts";
import { until } from "../../../../support/until.ts";

describe.skipIf(isMissing("etcd"))("a rollback of etcd", () => {
  const closing: (() => Promise<unknown>)[] = [];
  afterEach(async () => {
    for (const close of closing.splice(0).reverse()) await close();
  });

  /** The request must be safe to repeat. */
  async function write(etcd: EtcdCluster, operation: ReturnType<typeof put>): Promise<void> {
    const member = new GrpcMember(etcd.endpoints[0] ?? "", undefined);
    const options = { timeoutMs: 10_000, token: undefined };
    await until("etcd accepts the write", () =>
      member.call(METHODS.txn, transaction([], [operation], []), options).catch(() => undefined),
    ).finally(() => member.close());
  }

  test("is marked by a server that has only read the state, despite a higher revision", async () => {
    const etcd = await EtcdCluster.start({ members: 1 });
    closing.push(() => etcd.close());
    const { endpoints } = etcd;
    const driver = storeDriver(etcdStore({ endpoints, advertise: "127.0.0.1:1", create: true }));
    const leader = new DriverFixture({ driver });
    const standby = etcdStore({ endpoints, advertise: "127.0.0.1:2" });
    const store = openEtcd({ endpoints });
    closing.push(
      () => driver.close(),
      () => standby.close(),
      () => store.close(),
    );
    // etcd listens before it has stored its membership. A copy from that time never elects a leader.
    await write(etcd, put(Buffer.from("/other"), Buffer.of(1)));
    const restore = await etcd.copy();
    await leader.takeOver();
    expect(await leader.grant("invoices", 5)).toEqual([0n]);
    for await (const { role } of standby.leadership()) if (role !== "unknown") break;
    await leader.end();
    const { revision } = await store.read();

    await restore();
    for (let at = 0; at < revision; at++) {
      await write(etcd, put(Buffer.from("/other"), Buffer.of(1)));
    }
    const follow = async (): Promise<void> => {
      for await (const { role } of standby.leadership()) expect(role).not.toBe("leader");
    };
    await expect(follow()).rejects.toMatchObject({ code: "TSO_STORAGE" });
    expect(await store.read()).toMatchObject({ holder: { type: "rollback" }, faults: [] });
  });

  test("by deleting the keys stops all servers, until the operator has recovered", async () => {
    const processes = new Processes();
    const oracles = await EtcdOracles.start(await EtcdCluster.start({ members: 1 }), 2);
    const client = OracleClient.connect(oracles.endpoints);
    closing.push(
      () => oracles.end(),
      () => processes.end(),
      () => client.close(),
    );
    await until("a server serves", () => oracles.leader());
    expect(await client.getSeq("invoices", 5)).toMatchObject({ start: 0n });
    await until("the standby has seen the state", async () => {
      const { stdout } = await processes.run([
        "status",
        "--endpoints",
        oracles.endpoints.join(","),
      ]);
      return /follower +waits/.test(stdout) || undefined;
    });

    await write(oracles.etcd, removeRange(Buffer.from("/tsoracle/"), Buffer.from("/tsoracle0")));
    for (const index of [0, 1]) {
      expect(await oracles.ended(index)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("tsoracle recover --etcd-endpoints"),
      });
    }
    oracles.restart(0);
    await until("the restarted server reports the mark", () =>
      oracles.process(0).stderr.includes("etcd was rolled back") ? true : undefined,
    );
    expect(await oracles.leader(1)).toBeUndefined();

    const list = join(processes.directory(), "next.csv");
    writeFileSync(list, "key,next\ninvoices,5\n");
    const location = ["--etcd-endpoints", oracles.etcd.endpoints.join(",")];
    const recovered = await processes.run(["recover", ...location, "--sequences", list]);
    expect(recovered).toMatchObject({ code: 0 });
    await until("it serves", () => oracles.leader(1));
    expect(await client.getSeq("invoices")).toMatchObject({ start: 5n });
  });
});

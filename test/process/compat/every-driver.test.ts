/** The client's calls for sequences, exclusive leases and numbering behave alike on every driver. */
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { Holder, Orders, takeToken, toArray } from "../../support/client/obvious-uses.ts";
import {
  type Deployment,
  onApplication,
  onEtcd,
  onFile,
  onMemory,
  onPaxos,
  onPostgres,
  Resources,
} from "../../support/oracle/deployments.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isMissing } from "../../support/tools.ts";

const DRIVERS = [
  { name: "memory", deploy: onMemory, tools: [] },
  { name: "file", deploy: onFile, tools: [] },
  { name: "paxos", deploy: onPaxos, tools: [] },
  { name: "tsoracle/app", deploy: onApplication, tools: [] },
  { name: "etcd", deploy: onEtcd, tools: ["etcd"] },
  { name: "PostgreSQL", deploy: onPostgres, tools: ["postgres"] },
] as const;

const CALLERS = 20;
const ONE_TO_CALLERS = Array.from({ length: CALLERS }, (_, at) => BigInt(at + 1));
const sorted = (values: Iterable<bigint>): bigint[] => [...values].sort((a, b) => Number(a - b));

for (const { name, deploy, tools } of DRIVERS) {
  describe.skipIf(isMissing(...tools))(name, () => {
    const resources = new Resources();
    const processes = new Processes();
    let oracle: Deployment;
    beforeAll(async () => {
      oracle = await deploy(resources, processes.directory());
    });
    // `withLease` waits only briefly for its release.
    beforeEach(async () => {
      await expect.poll(() => toArray(oracle.clients[0].listLeases())).toEqual([]);
    });
    afterAll(() => resources.close().finally(() => processes.end()));

    test("a sequence is initialised, read and listed without granting a value", async () => {
      const [one, other] = oracle.clients;
      expect(await one.peekSeq("orders")).toBeUndefined();
      await one.initSeq("orders", 1_000n);
      const unused = { key: "orders", first: 1_000n, next: 1_000n };
      expect(await other.peekSeq("orders")).toMatchObject(unused);
      expect(await toArray(other.listSeqs())).toContainEqual(expect.objectContaining(unused));
      expect(await one.getSeq("orders", 2, { claim: "a" })).toMatchObject({ start: 1_000n });
      await expect(other.initSeq("orders", 1n)).rejects.toMatchObject({
        code: "TSO_SEQUENCE_IN_USE",
      });
      expect(await other.peekSeq("orders")).toMatchObject({ first: 1_000n, next: 1_002n });
      expect(await toArray(other.listClaims("orders"))).toMatchObject([
        { claim: "a", first: 1_000n, count: 2 },
      ]);
    });

    test("concurrent callers with `first` start a sequence once", async () => {
      const blocks = await Promise.all(
        ONE_TO_CALLERS.map((at) =>
          oracle.clients[at % 2n === 0n ? 0 : 1].getSeq("tenant", 1, { first: 1n }),
        ),
      );
      expect(sorted(blocks.map(({ start }) => start))).toEqual(ONE_TO_CALLERS);
    });

    test("one of several concurrent callers gets a lease, and the others fail", async () => {
      const holders = [...oracle.clients, ...oracle.clients].map(
        (client) => new Holder(client, "race", "fail"),
      );
      await Promise.allSettled(holders.map(({ token }) => token));
      const ends = await Promise.allSettled(holders.map((holder) => holder.release()));
      expect(ends.filter(({ status }) => status === "rejected")).toMatchObject(
        Array(3).fill({ reason: { code: "TSO_LEASE_HELD" } }),
      );
    });

    test("a lease excludes others through a failover, and the waiter's token is higher", async () => {
      const [one, other] = oracle.clients;
      const holder = new Holder(one, "worker", "fail");
      const token = await holder.token;
      const waiter = new Holder(other, "worker", "wait");
      const expectHeld = async (): Promise<void> => {
        await expect(takeToken(other, "worker")).rejects.toMatchObject({ code: "TSO_LEASE_HELD" });
        expect(await toArray(other.listLeases())).toMatchObject([
          { id: token, isSuperseded: false },
        ]);
        expect(waiter.hasStarted).toBe(false);
      };
      await expectHeld();
      const { epoch } = await one.getTsRange(1);
      await oracle.failOver();
      await expect.poll(async () => (await one.getTsRange(1)).epoch).toBeGreaterThan(epoch);
      await expectHeld();
      await holder.release();
      expect(await waiter.release()).toBeGreaterThan(token);
    });

    test("callers and a sweeper give each row one number", async () => {
      const orders = new Orders("invoices", CALLERS);
      const [one, other] = oracle.clients;
      const caller = orders.numbering(one, { first: 1n });
      const sweeper = orders.numbering(other, { first: 1n });
      // This process died after the grant, before it stored the number.
      await one.getSeq("invoices", 1, { claim: "order-19", first: 1n });
      await Promise.all([
        ...orders.rows.slice(0, CALLERS / 2).map((row) => caller.assign(row)),
        sweeper.sweep(),
      ]);
      expect(sorted(orders.numbers.values())).toEqual(ONE_TO_CALLERS);
      expect(await orders.audit(other)).toMatchObject({ status: "complete", verified: CALLERS });
    });

    test("after a restore, `first` lowers no sequence, and tokens still rise", async () => {
      const [one] = oracle.clients;
      const file = join(processes.directory(), "backup");
      await one.initSeq("before", 1n);
      await oracle.backUp(file);
      await one.getSeq("before", 5);
      await one.getSeq("after", 7, { first: 1n });
      const token = await takeToken(one, "worker");

      const listed = await toArray(one.listSeqs());
      const records = Object.fromEntries(listed.map(({ key, next }) => [key, next]));
      oracle = await oracle.restore(file, records);
      const [restored] = oracle.clients;
      expect(await restored.getSeq("before", 1, { first: 1n })).toMatchObject({ start: 6n });
      expect(await restored.getSeq("after", 1, { first: 1n })).toMatchObject({ start: 8n });
      // The restore holds exclusive leases back until the operator ends that wait.
      await restored.releaseLease(1n);
      expect(await takeToken(restored, "worker")).toBeGreaterThan(token);
    });
  });
}

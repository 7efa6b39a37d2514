import { afterEach, expect, test, vi } from "vitest";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { StoreOnEtcd } from "../../../../src/backends/stores/etcd/store.ts";
import type { Version } from "../../../../src/backends/stores/etcd/versions.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import { FakeEtcd } from "../../../support/etcd/fake-etcd.ts";

afterEach(() => vi.useRealTimers());

test("a leader commits nothing more once a member turns out to lose writes", async () => {
  vi.useFakeTimers();
  const pass = async <T>(ms: number, work: Promise<T>): Promise<T> => {
    await Promise.allSettled([work, vi.advanceTimersByTimeAsync(ms)]);
    return work;
  };
  let version: Version = [3, 6, 9];
  const members = new FakeEtcd(createPrng(1), version)
    .members(1)
    .map((member) => ({ ...member, version: async () => version }));
  const store = new StoreOnEtcd(new EtcdMembers(members, undefined), {
    advertise: "a:1",
    leaseSeconds: 3,
    create: true,
    logger: silentLogger,
    prefix: "/o/",
  });
  const elect = async (): Promise<Epoch> => {
    for await (const event of store.leadership()) if (event.role === "leader") return event.epoch;
    throw new Error("the only server does not lead");
  };
  const epoch = await pass(1_000, elect());
  await pass(1_000, store.open(epoch));
  expect(await pass(1_000, store.commit([], epoch))).toBe("committed");
  version = [3, 5, 2];
  await vi.advanceTimersByTimeAsync(60_000);
  await expect(pass(1_000, store.commit([], epoch))).rejects.toMatchObject({
    code: "TSO_STORAGE",
  });
  await pass(30_000, store.close());
});

/** The work of a lease's request, counted in the leases that it reads and in its commits. */
import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Watched } from "../../../src/lib/base/watched.ts";
import type { ServedLeadership } from "../../../src/oracle/driver.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import type { OracleChange } from "../../../src/oracle/rules/state.ts";
import { START_MS } from "../../support/oracle/served.ts";
import { type ServingWorld, startServing, value } from "../../support/oracle/serving.ts";

/** Every other stored lease is superseded. `read` collects the IDs of those that are looked at. */
async function startWith(count: number) {
  const read = new Set<number>();
  const stored = Array.from({ length: count }, (_, at): OracleChange => {
    const id = START_MS + at;
    const lease = {
      id,
      holder: encodeUtf8(`held ${at}`),
      holderEpoch: 1n,
      ttlMs: 100_000,
      bound: id,
      expiresAtMs: id + 100_000,
      supersededBy: at % 2 === 0 ? 2n : undefined,
    };
    const get = (_: object, field: string) => read.add(id) && Reflect.get(lease, field);
    return { type: "lease", lease: new Proxy<typeof lease>(lease, { get }) };
  });
  const leadership = new Watched<ServedLeadership>({ role: "leader", epoch: epoch(1n) });
  const commits: number[] = [];
  const driver = storeDriver({
    exclusive: true,
    open: async () => [
      { type: "clock", clock: START_MS },
      { type: "high-water", highWater: START_MS + count },
      ...stored,
    ],
    commit: async (changes) => {
      commits.push(changes.filter(({ type }) => type === "lease").length);
      return "committed";
    },
    leadership: (options) => leadership.values(options?.signal),
    close: async () => leadership.end(),
  });
  const world = await startServing({ driver });
  read.clear();
  return { world, read, commits };
}

const acquire = ({ serving }: ServingWorld, name: string) =>
  serving
    .acquireExclusiveLease({ holder: encodeUtf8(name), holderEpoch: 1n, ttlMs: 10_000n, waitMs: 0 })
    .then(value);

test.each<[string, (world: ServingWorld) => Promise<unknown>]>([
  ["an acquisition", async (world) => expect((await acquire(world, "free")).granted).toBe(true)],
  [
    "a refusal because of a superseded lease",
    async (world) => expect((await acquire(world, "held 40")).granted).toBe(false),
  ],
  [
    "the frontier after a renewal",
    async ({ serving }) => {
      value(await serving.renewLease(BigInt(START_MS + 1)));
      expect((await serving.frontier())?.physicalMs).toBe(START_MS);
    },
  ],
  [
    "a page in the middle",
    async ({ serving }) => {
      const filter = { after: START_MS + 4_000, count: 10, accepts: () => true };
      expect(value(await serving.listLeases(filter)).leases).toHaveLength(10);
    },
  ],
  [
    "the expiry of one lease",
    async (world) => {
      await acquire(world, "brief");
      for (let step = 0; step < 24; step++) await world.pass(500);
      expect(world.serving.view.leaseCount).toBe(9_000);
    },
  ],
])("%s reads few of 9,000 leases", async (_, call) => {
  const { world, read } = await startWith(9_000);
  await call(world);
  expect(read.size).toBeLessThan(100);
});

test("acquisitions that arrive in consecutive turns share one commit", async () => {
  const { world, commits } = await startWith(0);
  const granted = [];
  for (let turn = 0; turn < 5; turn++) {
    granted.push(acquire(world, `a ${turn}`), acquire(world, `b ${turn}`));
    await new Promise(setImmediate);
  }
  await Promise.all(granted);
  expect(commits.filter(Boolean)).toEqual([10]);
});

test("only the request that has created a lease says so", async () => {
  const { world } = await startWith(0);
  const first = await acquire(world, "job");
  expect(first.created).toBe(true);
  expect(await acquire(world, "job")).toMatchObject({ lease: first.lease, created: false });
});

/** No timer of an application abandons or repeats a step that is only slow. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const shop = defineMachine({
  state: { rows: table<number, bigint>() },
  sharedSequences: ["receipts"],
  commands: {
    buy: ({ rows }, id: number, tx) => void rows.set(id, tx.nextNumber("receipts")),
    measure: (_, input: Uint8Array) => input.length,
  },
  queries: { count: ({ rows }) => rows.size },
});
const deadlineMs = 120_000;
const OPTIONS = { machines: { shop }, expose: { shop: ["buy", "count"] }, deadlineMs };
/** A round trip takes longer than a second, which these timeouts of the log allow. */
const DISTANT = { ...OPTIONS, linkDelayMs: 600, core: { tickMs: 500 } };

test("a client's attempts grow until they outlast a barrier", async () => {
  await using cluster = await TestCluster.start(DISTANT);
  const app = cluster.connect({ deadlineMs });
  await app.machines.shop.buy(1);
  expect(await app.queries.shop.count()).toBe(1);
});

test("a timestamp waits for two extensions at most, although each outlasts the window", async () => {
  await using cluster = await TestCluster.start(DISTANT);
  const { serving } = cluster.node(await cluster.serves()).parts.server;
  const waits: Promise<number>[] = [];
  for (let request = 0; request < 50; request++) {
    const { now } = cluster;
    waits.push(serving.getUnconfirmedTs(1).then(({ ok }) => (ok ? cluster.now - now : Infinity)));
    await cluster.pass(100);
  }
  const roundTripMs = 2 * DISTANT.linkDelayMs;
  expect(Math.max(...(await Promise.all(waits)))).toBeLessThan(2.2 * roundTripMs);
});

test("an archive begins and stays current although its barriers are slow", async () => {
  const archive = () => ({ disk: new FaultyDisk(), options: { directory: "/archive" } });
  await using cluster = await TestCluster.start({ ...DISTANT, archive });
  for (const order of [1, 2]) {
    await cluster.node(1).machines.shop.buy(order);
    const { now } = cluster;
    await cluster.until("every archive has the command", () =>
      cluster.ids.every(
        (id) => Number(cluster.node(id).status().archive?.lagMs) < cluster.now - now,
      ),
    );
  }
});

test("the retry of a void round holds the log, however late it begins", async () => {
  await using cluster = await TestCluster.start(OPTIONS);
  const node = cluster.node(await cluster.serves());
  const delays = cluster.arm("leader", [
    { site: "app/before-propose", action: "delay", ms: 1_200 },
    { site: "app/before-part", action: "delay", ms: 200 },
  ]);
  let isOver = false;
  const compete = async (): Promise<void> => {
    while (!isOver) {
      await node.oracle.getSeq("receipts", 1);
      await cluster.pass(100);
    }
  };
  const competing = compete();
  const [result] = await Promise.allSettled([node.machines.shop.buy(1, { deadlineMs: 10_000 })]);
  isOver = true;
  await competing;
  expect(result).toMatchObject({ status: "fulfilled" });
  expect(delays.happened.size, "sites that were delayed").toBe(2);
});

test("a round waits for room in a slow log, instead of running again", async () => {
  let runs = 0;
  const counted = defineMachine({
    state: { rows: table<number, number>() },
    commands: { run: () => ++runs },
  });
  await using cluster = await TestCluster.start({
    machines: { counted },
    core: { tickMs: 500, maxUncommittedEntries: 1 },
    deadlineMs,
  });
  const leader = await cluster.serves();
  const node = cluster.node(leader);
  await node.machines.counted.run();
  const stalled = cluster.arm("leader", [{ site: "app/before-part", action: "stall", nth: 1 }]);
  const result = node.machines.counted.run();
  await cluster.until("the round has run", () => stalled.happened.size > 0);
  for (const id of cluster.ids) if (id !== leader) cluster.sleep(id, 4_000);
  // An extension of the window fills the log.
  await cluster.pass(500);
  cluster.release();
  expect(await result).toBe(2);
});

test.each([
  { megabits: 10, copiesMax: 1.05 },
  { megabits: 2, copiesMax: 1.5 },
])(
  "a follower sends its commands about once at $megabits Mbit/s",
  async ({ megabits, copiesMax }) => {
    await using cluster = await TestCluster.start(OPTIONS);
    const { log, machines } = cluster.node(cluster.ids.find((id) => id !== cluster.leader) ?? 0);
    await machines.shop.buy(1);
    const deliver = log.sendToHost.bind(log);
    const link = { bytes: 0, freeAt: 0 };
    log.sendToHost = (to, bytes) => {
      link.bytes += bytes.length;
      link.freeAt = Math.max(link.freeAt, cluster.now) + bytes.length / (125 * megabits);
      cluster.timers.after(link.freeAt - cluster.now, () => deliver(to, bytes));
    };
    const inputs = Array.from({ length: 40 }, () => new Uint8Array(200_000));
    await Promise.all(inputs.map((input) => machines.shop.measure(input)));
    expect(link.bytes / (inputs.length * 200_000)).toBeLessThan(copiesMax);
  },
);

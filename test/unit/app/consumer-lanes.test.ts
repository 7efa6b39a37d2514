/** The defined results of a consumer with `concurrency` and `orderBy`. */
import { expect, test } from "vitest";
import type { Change } from "../../../src/app/index.ts";
import { type Node, sell, start, statusOf } from "../../support/consumers.ts";
import { tillWithMigration } from "../../support/till.ts";

type Cluster = Awaited<ReturnType<typeof start>>;

const readSale = ({ numbers }: Pick<Change, "numbers">) => Number(numbers[0]?.start);
const countTo = (last: number, first = 1) =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);

/** Each sale has its own key, and those in `held` run until they leave it or are signalled. */
function consume(cluster: Cluster, node: Node, held: Set<number>, options: object = {}) {
  const begun: number[] = [];
  const aborted: { sale: number; code: unknown }[] = [];
  const consumer = node.consume(
    "till",
    "email",
    async (change, { signal }) => {
      const sale = readSale(change);
      begun.push(sale);
      while (held.has(sale) && !signal.aborted) await cluster.pass(50);
      if (signal.aborted) aborted.push({ sale, code: signal.reason.code });
      signal.throwIfAborted();
    },
    { from: "start", concurrency: 2, orderBy: readSale, ...options },
  );
  return { begun, aborted, consumer };
}

test.each([
  { concurrency: 2, window: 200 },
  { concurrency: 20, window: 2_000 },
])("a slow key fills a window of $window, and the status names it", async (draw) => {
  await using cluster = await start();
  const node = cluster.node(1);
  const held = new Set([7]);
  const { begun } = consume(cluster, node, held, { concurrency: draw.concurrency });
  await sell(node, draw.window / 2);
  await cluster.pass(10_000);
  expect(begun).toEqual(countTo(draw.window / 2));
  expect(statusOf(node)).toMatchObject({ error: undefined });

  await sell(node, draw.window);
  await cluster.pass(5_000);
  expect(begun).toEqual(countTo(6 + draw.window));
  expect(statusOf(node)?.error).toContain('"7"');

  held.clear();
  await cluster.pass(2_000);
  expect(begun).toEqual(countTo(draw.window * 1.5));
  expect(statusOf(node)).toMatchObject({ error: undefined, lag: 0 });
});

test("a backlog that keeps moving is not reported, although it fills the window", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const options = { from: "start", concurrency: 2, orderBy: () => "one key" };
  node.consume("till", "email", () => cluster.pass(100), options);
  await sell(node, 300);
  for (let second = 0; second < 9; second++) {
    await cluster.pass(1_000);
    expect(statusOf(node)?.error).toBeUndefined();
  }
});

test("a failing key takes no place, and the status names it with its error", async () => {
  const warnings: string[] = [];
  await using cluster = await start(1, warnings);
  const node = cluster.node(1);
  const sent: number[] = [];
  const send = (change: Pick<Change, "numbers">) => {
    if (readSale(change) % 2 === 1) throw new Error("550 no such mailbox");
    sent.push(readSale(change));
  };
  const orderBy = (change: Pick<Change, "numbers">) => `customer-${readSale(change)}`;
  node.consume("till", "email", send, { from: "start", orderBy });
  await sell(node, 80);
  await cluster.pass(5_000);
  expect(sent).toEqual(countTo(40).map((sale) => 2 * sale));
  expect(statusOf(node)?.error).toMatch(/"customer-1".*550/);
  expect(warnings.length, "40 failing changes do not flood the log").toBeLessThan(20);
});

test("close lets running handlers finish, begins no other, and nothing is repeated", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const held = new Set([1, 2]);
  const { begun, aborted, consumer } = consume(cluster, node, held);
  await sell(node, 5);
  await cluster.until("both run", () => begun.length === 2);
  void cluster.pass(500).then(() => held.delete(2));
  void cluster.pass(2_000).then(() => held.delete(1));
  await consumer.close();
  expect({ begun, aborted }).toEqual({ begun: [1, 2], aborted: [] });
  const next = consume(cluster, node, held);
  await cluster.pass(2_000);
  expect(next.begun).toEqual([3, 4, 5]);
});

test("a handover repeats the window from its first unfinished change", async () => {
  await using cluster = await start(3);
  const { begun, aborted, consumer } = consume(cluster, cluster.node(1), new Set([3]));
  await sell(cluster.node(1), 5);
  await cluster.until("all have begun", () => begun.length === 5);
  const next = consume(cluster, cluster.node(2), new Set());
  await consumer.close();
  await cluster.pass(2_000);
  expect(aborted).toEqual([{ sale: 3, code: "TSO_CLOSED" }]);
  expect(next.begun).toEqual([3, 4, 5]);
});

test("a lost lease signals every handler before another node begins", async () => {
  await using cluster = await start(3);
  const { begun, aborted } = consume(cluster, cluster.node(1), new Set([1, 2]));
  await sell(cluster.node(1), 3);
  await cluster.until("both run", () => begun.length === 2);
  const next = consume(cluster, cluster.node(2), new Set());
  cluster.partition(1, 60_000);
  await cluster.until("a takeover", () => next.begun.length > 0);
  expect(aborted).toEqual([1, 2].map((sale) => ({ sale, code: "TSO_LEASE_LOST" })));
  await cluster.pass(1_000);
  expect({ begun, next: next.begun }).toEqual({ begun: [1, 2], next: [1, 2, 3] });
});

test("a rebuild waits for every earlier change, and later ones wait for it", async () => {
  await using cluster = await start(3);
  const leader = await cluster.serves();
  await sell(cluster.node(leader), 2);
  for (const id of cluster.ids) await cluster.deploy(id, { till: tillWithMigration });
  const node = cluster.node(await cluster.serves());
  const held = new Set([1]);
  let rebuilds = 0;
  const rebuild = () => cluster.pass(1_000).then(() => rebuilds++);
  const { begun } = consume(cluster, node, held, { rebuild });
  await cluster.pass(5_000);
  expect({ begun, rebuilds }).toEqual({ begun: [1, 2], rebuilds: 0 });
  held.clear();
  await cluster.pass(300);
  await sell(node, 1);
  await cluster.pass(300);
  expect(begun).toEqual([1, 2]);
  await cluster.pass(2_000);
  expect({ begun, rebuilds }).toEqual({ begun: [1, 2, 3], rebuilds: 1 });
});

test.each([
  ["throws", () => expect.unreachable("no customer")],
  ["is async", async () => "key"],
  ["returns a row", () => ({ id: 1 })],
])("if orderBy %s, later changes wait, and the status says so", async (_, findBadKey) => {
  await using cluster = await start();
  const node = cluster.node(1);
  let isBroken = true;
  const orderBy = (change: Change) => (isBroken && readSale(change) === 3 ? findBadKey() : "key");
  const { begun } = consume(cluster, node, new Set(), { orderBy });
  await sell(node, 4);
  await cluster.pass(10_000);
  expect(begun).toEqual([1, 2]);
  expect(statusOf(node)?.error).toContain("orderBy");
  isBroken = false;
  await cluster.pass(30_000);
  expect(begun).toEqual([1, 2, 3, 4]);
  expect(statusOf(node)).toMatchObject({ error: undefined, lag: 0 });
});

test.each<object>([
  { concurrency: 0 },
  { concurrency: 1.5 },
  { concurrency: 1_001 },
  { concurrency: "8" },
  { orderBy: "customer" },
  { waitForArchive: "yes" },
  { waitForArchive: true },
])("%j is refused on a node without an archive", async (options) => {
  await using cluster = await start();
  expect(() => consume(cluster, cluster.node(1), new Set(), options)).toThrow(
    expect.objectContaining({
      code: "TSO_INVALID_ARGUMENT",
      message: expect.stringContaining(Object.keys(options).join()),
    }),
  );
});

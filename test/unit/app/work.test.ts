/** A command, a status and a restore do no work for data that they do not touch. */
import { afterEach, expect, test, vi } from "vitest";
import { formatCount } from "../../../src/lib/platform/format.ts";
import { listConsumers } from "../../../src/machine/built-ins/cursors.ts";
import { itemCodec } from "../../../src/machine/feed.ts";
import { FEED_TABLE, findProblem } from "../../../src/machine/tables/catalog.ts";
import { toIndexSpec } from "../../../src/machine/tables/index-view.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { copyArchive, restore } from "../../support/disk/archives.ts";
import { start } from "../../support/disk/archiving-cluster.ts";
import { till } from "../../support/till.ts";

afterEach(() => vi.restoreAllMocks());

/** Runs consumers of `idle`, and leaves those of `busy` stopped. All of them can rebuild. */
async function startWithConsumers(count: number) {
  const cluster = await TestCluster.start({ machines: { busy: till, idle: till }, nodes: 1 });
  const node = cluster.node(1);
  const alongside = Array.from({ length: count }, (_, at) => `consumer-${at}`);
  const consume = (machine: "busy" | "idle") =>
    alongside.map((name) => node.consume(machine, name, () => 0, { rebuild: () => 0, alongside }));
  const stopped = consume("busy");
  consume("idle");
  await cluster.pass(2_000);
  await Promise.all(stopped.map((consumer) => consumer.close()));
  const hosted = (name: string) => node.parts.application.machines.get(name) ?? expect.fail(name);
  return { node, hosted, [Symbol.asyncDispose]: () => cluster.end() };
}

test("a command wakes no consumer of another machine", async () => {
  await using run = await startWithConsumers(20);
  const openFeed = vi.spyOn(run.hosted("idle").machine, "openFeed");
  await run.node.machines.busy.sell("a");
  await run.node.read(() => 0);
  expect(openFeed).not.toHaveBeenCalled();
  await run.node.machines.idle.sell("a");
  await run.node.read(() => 0);
  expect(openFeed.mock.calls.length).toBeGreaterThanOrEqual(20);
});

test("a command neither decodes nor measures the consumers that do not hold the feed", async () => {
  const countReads = async (consumers: number) => {
    await using run = await startWithConsumers(consumers);
    await run.node.machines.busy.sell("a");
    const { tables } = run.hosted("busy").machine.state;
    const decoded = listConsumers(tables);
    const get = vi.spyOn(tables.get(FEED_TABLE) ?? expect.fail("no feed"), "get");
    await run.node.machines.busy.sell("b");
    expect(decoded.size).toBe(consumers);
    expect(listConsumers(tables)).toBe(decoded);
    return get.mock.calls.length;
  };
  expect(await countReads(40)).toBe(await countReads(2));
});

test("the readings of a node measure each consumer once", async () => {
  await using run = await startWithConsumers(2);
  const status = vi.spyOn(run.hosted("busy").consumers, "status");
  expect(run.node.server.readings().log?.machines?.[0]?.consumers).toHaveLength(2);
  expect(status).toHaveBeenCalledOnce();
});

test("looking up each index of a catalog reads that catalog once", () => {
  const specs = Array.from({ length: 200 }, (_, at) => toIndexSpec("t", `by${at}`, [`f${at}`]));
  let reads = 0;
  const get = (spec: object, field: string) => ++reads && Reflect.get(spec, field);
  const indexes = specs.map((spec) => new Proxy<typeof spec>(spec, { get }));
  for (const { id } of specs) expect(findProblem(indexes, id)).toBeUndefined();
  expect(reads).toBeLessThan(4 * specs.length);
});

test("a count is formatted as in en-US, without the cost of a locale", () => {
  const counts = [0, 999, 1_000, -1_234.5, 12_345_678, 2n ** 64n];
  const round = (count: number | bigint) => (typeof count === "number" ? Math.round(count) : count);
  const expected = counts.map((count) => round(count).toLocaleString("en-US"));
  const localize = vi.spyOn(Number.prototype, "toLocaleString");
  expect(counts.map(formatCount)).toEqual(expected);
  expect(localize).not.toHaveBeenCalled();
});

test("a restore decodes a command once to apply it, once for its numbers, and encodes none", async () => {
  await using run = await start();
  await run.put("a", 0);
  const { machines } = run.cluster.node(1);
  for (let key = 1; key <= 50; key++) {
    await Promise.all([machines.a.put([key]), machines.b.put([key])]);
  }
  await run.cluster.node(1).archived();
  const copy = await copyArchive(run.disk);
  run.cluster.kill(1);
  const decode = vi.spyOn(itemCodec, "decode");
  const encode = vi.spyOn(itemCodec, "encodePieces");
  expect((await restore(copy)).readTable("b", "rows").size).toBe(50);
  expect(decode.mock.calls.length).toBeLessThan(2 * 101 + 10);
  expect(encode).not.toHaveBeenCalled();
});

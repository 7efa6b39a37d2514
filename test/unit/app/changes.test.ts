/** The loops that follow a feed, on whole nodes in virtual time. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { Roster } from "../../../src/paxos/node/roster.ts";
import { TestCluster } from "../../../src/testing/index.ts";

const WAITING_MAX = 16_384;
const DONE = { done: true, value: undefined };

const feed = { retentionBytes: 100_000 };
const m = defineMachine({
  state: { rows: table<string, number>() },
  feed,
  commands: {
    put: ({ rows }, key: string) => rows.set(key, 1),
    remove: ({ rows }, keys: string[]) => keys.map((key) => rows.delete(key)),
  },
});

async function start(nodes = 1) {
  const cluster = await TestCluster.start({ machines: { m }, nodes, seed: 1 });
  const node = cluster.node(await cluster.serves());
  await node.machines.m.put("first");
  await cluster.pass(2_000);
  const { cursor: after } = await node.scan("m");
  return { cluster, node, after, [Symbol.asyncDispose]: () => cluster.end() };
}

const wrote = (key: string) => ({ value: { writes: [{ key }] } });

test("a migration throws with the cursor that follows it, unless it is skipped", async () => {
  await using scene = await start();
  const { state, commands } = m;
  const next = defineMachine({ version: 2, previous: m, state, commands, feed });
  const node = await scene.cluster.deploy(1, { m: next });
  await node.read(() => undefined);
  await node.machines.m.put("second");
  const { after } = scene;
  const error = await node
    .changes("m", { after })
    .next()
    .catch((thrown) => thrown);
  expect(error).toMatchObject({ code: "TSO_CURSOR_LOST", cursor: expect.any(String) });
  expect(await node.changes("m", { after: error.cursor }).next()).toMatchObject(wrote("second"));
  const skipping = node.changes("m", { after, migrations: "skip" });
  expect(await skipping.next()).toMatchObject(wrote("second"));
  const misspelt = node.changes("m", { migrations: true as never });
  await expect(misspelt.next()).rejects.toThrow('"throw" or "skip"');
});

test("loops start and continue while the reads are at their limit", async () => {
  await using scene = await start(3);
  const { cluster, node, after } = scene;
  const leave = new AbortController();
  const wait = () => node.waitFor(() => false, { signal: leave.signal }).catch(({ code }) => code);
  const reads = Array.from({ length: WAITING_MAX }, wait);
  const changes = node.changes("m", { after });
  const first = changes.next();
  expect(await wait()).toBe("TSO_OVERLOADED");
  await node.machines.m.put("a");
  expect(await first).toMatchObject(wrote("a"));
  const second = changes.next();
  await cluster.pass(10);
  await node.machines.m.put("b");
  expect(await second).toMatchObject(wrote("b"));
  leave.abort();
  expect(await Promise.all(reads)).not.toContain("TSO_OVERLOADED");
});

test("too many loops refuse only a new loop, and return() frees their room", async () => {
  await using scene = await start();
  const { cluster, node, after } = scene;
  const running = node.changes("m");
  await running.next();
  const idle = Array.from({ length: WAITING_MAX }, () => node.changes("m", { after }));
  for (const each of idle) void each.next();
  await cluster.pass(100);
  await expect(node.changes("m").next()).rejects.toMatchObject({ code: "TSO_OVERLOADED" });
  const pending = running.next();
  expect(await node.read(({ m }) => m.rows.size)).toBe(1);
  await Promise.all(idle.map((each) => each.return?.()));
  expect(await node.changes("m").next()).toMatchObject(wrote("first"));
  await node.machines.m.put("a");
  expect(await pending).toMatchObject(wrote("a"));
});

test.each([0, 100])("return(), throw() and the signal end a wait of %i ms", async (ms) => {
  await using scene = await start();
  const { cluster, node, after } = scene;
  const leave = new AbortController();
  const open = () => node.changes("m", { after, signal: leave.signal });
  const returned = open();
  const thrown = open();
  const waits = [returned.next(), thrown.next(), open().next()];
  if (ms > 0) await cluster.pass(ms);
  expect(await returned.return?.()).toEqual(DONE);
  await expect(thrown.throw?.(new Error("disconnected"))).rejects.toThrow("disconnected");
  leave.abort();
  expect(await Promise.all(waits)).toEqual([DONE, DONE, DONE]);
});

test("loops fail on a removed member, also after its restart, but not on a new one", async () => {
  await using scene = await start(3);
  const { cluster, node, after } = scene;
  const id = (node.log.node % 3) + 1;
  const removed = { code: "TSO_CLOSED", detail: expect.stringContaining("removed") };
  const old = cluster.node(id);
  const outcomes = Promise.allSettled([old.changes("m", { after }).next()]);
  await cluster.pass(500);
  await node.log.changeMembers({ type: "remove", id: old.log.node });
  expect(await outcomes).toMatchObject([{ reason: removed }]);
  const restarted = await cluster.deploy(id, { m });
  await expect(restarted.changes("m", { after }).next()).rejects.toMatchObject(removed);

  const pending = cluster
    .node(await cluster.join())
    .changes("m", { after })
    .next();
  await cluster.pass(2_000);
  await node.machines.m.put("a");
  expect(await pending).toMatchObject(wrote("a"));
});

test("a configuration from before a node joined does not count as its removal", () => {
  const options = { storage: { node: 4 }, peers: [], logger: { warn: () => undefined } };
  const roster = new Roster(options as never, () => undefined);
  const removals = [4, 5].map((nextNodeId) => {
    roster.update({ version: 1, members: [], nextNodeId } as never);
    return roster.isRemoved;
  });
  expect(removals).toEqual([false, true]);
});

test("a cursor under another name is refused", async () => {
  await using scene = await start();
  const { node, after } = scene;
  const readWith = (options: object) => node.changes("m", options).next();
  for (const options of [{ since: after }, { from: { cursor: after } }, { cursor: undefined }]) {
    await expect(readWith(options)).rejects.toThrow("{ after: cursor }");
  }
  await node.machines.m.put("a");
  expect(await readWith({ after })).toMatchObject(wrote("a"));
});

test("the deletion of a missing key is not a write", async () => {
  await using scene = await start(3);
  const { cluster, node, after } = scene;
  expect(await node.machines.m.remove(["missing"])).toEqual([false]);
  expect(await node.machines.m.remove(["missing", "first", "first"])).toEqual([false, true, false]);
  for (const id of cluster.ids) {
    const { value } = await cluster.node(id).changes("m", { after }).next();
    expect(value.writes).toEqual([{ type: "delete", table: "rows", key: "first" }]);
  }
});

import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test } from "vitest";
import type { ConsumerContext } from "../../../src/app/index.ts";
import { CURSOR_COMMAND, listConsumers } from "../../../src/machine/built-ins/cursors.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { type Round, roundCodec } from "../../../src/machine/round.ts";
import { encodeState, restoreChunk } from "../../../src/machine/snapshot.ts";
import { createState } from "../../../src/machine/state.ts";
import { describeMachine } from "../../../src/server/rpc/machine-diagnosis.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import fixture from "../../fixtures/formats/consumers.json" with { type: "json" };
import {
  hosted,
  type Node,
  problemsOf,
  record,
  sell,
  start,
  statusOf,
} from "../../support/consumers.ts";
import { till, tillWithMigration } from "../../support/till.ts";

test("a clean stop repeats nothing, and cursors are few and are not changes", async () => {
  await using cluster = await start();
  const first = record(cluster.node(1), { from: "start" });
  await cluster.pass(100);
  await sell(cluster.node(1), 300);
  await cluster.until("all are handled", () => first.seen.length === 300);
  const { state } = hosted(cluster.node(1)).machine;
  await cluster.node(1).close();
  expect([...state.sessions.values()][0]?.applied).toBeLessThan(305);
  const node = await cluster.deploy(1, { till });
  const second = record(node, { from: "start" });
  await sell(node, 1);
  await cluster.pass(1_000);
  expect(second.seen).toEqual([301]);
  expect(statusOf(node)).toMatchObject({ lag: 0, cursor: expect.stringMatching(/^0+301-/) });
  expect(Object.keys(hosted(node).status().bytes)).toEqual(["sales", "#changes"]);
});

test.each([false, true])(
  '"now" has exactly the later calls (after a restart: %s)',
  async (restarts) => {
    await using cluster = await start(3);
    await sell(cluster.node(2), 2);
    const node = restarts ? await cluster.deploy(2, { till }) : cluster.node(2);
    const { seen } = record(node, { from: "now" });
    await sell(node, 1);
    await cluster.pass(3_000);
    expect(seen).toEqual([3]);
  },
);

test("a failing handler backs off, in its caller's context, and every node reports it", async () => {
  await using cluster = await start(3);
  const storage = new AsyncLocalStorage<string>();
  const attempts: unknown[] = [];
  let isDown = true;
  const handler = () => {
    attempts.push(storage.getStore());
    if (isDown) throw new Error("no mail server");
  };
  storage.run("caller", () => cluster.node(1).consume("till", "email", handler, { from: "now" }));
  await storage.run("request", () => sell(cluster.node(1), 2));
  await cluster.pass(10_000);
  expect(attempts).toEqual(Array(7).fill("caller"));
  expect(problemsOf(cluster.node(2))).toMatch(/consumer email .*no mail server/);
  expect(statusOf(cluster.node(2))?.lagMs).toBeGreaterThan(9_000);
  expect(describeMachine(hosted(cluster.node(2)).status())).toContain("2 behind and failing");
  isDown = false;
  await cluster.pass(5_000);
  expect(problemsOf(cluster.node(2))).toBe("");
});

test("failures that a retry corrects are no problem, however many changes have one", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  let calls = 0;
  const handler = () => {
    if (calls++ % 4 < 3) throw new Error("503");
  };
  node.consume("till", "tax", handler, { from: "now" });
  await sell(node, 20);
  while (calls < 80) {
    await cluster.pass(50);
    expect(problemsOf(node)).toBe("");
  }
});

test("a lost cursor is announced, and stops the consumer until that very loss is accepted", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  const run = async (acceptLoss?: string) => {
    const { seen, consumer } = record(node, { from: "start", acceptLoss });
    await cluster.pass(2_000);
    await consumer.close();
    return seen;
  };
  await sell(node, 8, "x".repeat(10_000));
  expect(await run()).toEqual([]);
  const lost = statusOf(node)?.cursor;
  expect(problemsOf(node)).toContain(`acceptLoss: "${lost}"`);
  expect(await run("000000000000001-00000000")).toEqual([]);
  expect(statusOf(node)?.isLost).toBe(true);
  expect(await run(lost)).toEqual([3, 4, 5, 6, 7, 8]);
  expect(problemsOf(node)).toBe("");
});

test("a copy is rebuilt at first, after a loss and at a migration", async () => {
  await using cluster = await start();
  const events: string[] = [];
  const copy = (node: Node) =>
    node.consume("till", "copy", ({ numbers }) => events.push(`sale ${numbers[0]?.start}`), {
      async rebuild(scan) {
        let rows = 0;
        for await (const _ of scan.entries("sales")) rows += 1;
        events.push(`${rows} rows`);
      },
    });
  await sell(cluster.node(1), 2);
  copy(cluster.node(1));
  for (const note of ["", "x".repeat(70_000), ""]) {
    await cluster.pass(1_000);
    await sell(cluster.node(1), 1, note);
  }
  await cluster.pass(1_000);
  copy(await cluster.deploy(1, { till: tillWithMigration }));
  await cluster.pass(20_000);
  expect(events).toEqual(["2 rows", "sale 3", "4 rows", "sale 5", "5 rows"]);
});

test("a renamed consumer waits, and only one that no node runs can be removed", async () => {
  await using cluster = await start(3);
  const old = cluster.node(1);
  const renamed = cluster.node(2);
  const { consumer } = record(old, { from: "start" });
  await sell(old, 1);
  await cluster.pass(1_000);
  const mail = record(renamed, { from: "start" }, "mail");
  const audit = record(cluster.node(3), { from: "start", alongside: ["email"] }, "audit");
  await cluster.pass(3_000);
  expect([mail.seen, audit.seen]).toEqual([[], [1]]);
  expect(problemsOf(renamed)).toMatch(/consumer mail .*alongside: \["audit","email"\]/);
  await expect(renamed.removeConsumer("till", "email")).rejects.toMatchObject({
    code: "TSO_LEASE_HELD",
  });
  await consumer.close();
  await sell(old, 1);
  await cluster.pass(301_000);
  expect(problemsOf(old)).toContain("tsoracle tables remove-consumer till email");
  expect(await old.removeConsumer("till", "email")).toBe(true);
  expect(await old.removeConsumer("till", "email")).toBe(false);
  expect(problemsOf(old)).toBe("");
});

test("a former runner cannot move the cursor", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  await sell(node, 1);
  const call = (input: object) =>
    hosted(node).callBuiltIn(CURSOR_COMMAND, encodeValue("input", { name: "a", ...input }));
  const former = Object(await call({ type: "claim", initial: "first" }));
  await call({ type: "claim", initial: "second" });
  await expect(call({ ...former, type: "save", cursor: "third" })).rejects.toMatchObject({
    refusal: { code: "fenced" },
  });
  expect(statusOf(node)?.cursor).toBe("first");
});

test("a handler that hangs is signalled, and delays close() by five seconds at most", async () => {
  await using cluster = await start();
  const signals: AbortSignal[] = [];
  const handler = (_: unknown, { signal }: ConsumerContext) =>
    signals.push(signal) > 1 && new Promise(() => undefined);
  const node = cluster.node(1);
  node.consume("till", "email", handler, { from: "start" });
  await sell(node, 2);
  await cluster.until("it hangs", () => signals.length === 2);
  const closed = node.close().then(() => "closed");
  expect(await Promise.race([closed, cluster.pass(5_500)])).toBe("closed");
  expect(signals[1]?.aborted).toBe(true);
  expect(statusOf(node)?.lag).toBe(1);
});

test("a consumer starts on a full state", async () => {
  await using cluster = await TestCluster.start({
    machines: { till },
    nodes: 1,
    maxStateBytes: 140_000,
  });
  const node = cluster.node(1);
  await sell(node, 1);
  for (const length of [10_000, 500, 0]) {
    await Promise.allSettled(Array.from({ length: 40 }, () => sell(node, 1, "x".repeat(length))));
  }
  await expect(sell(node, 1)).rejects.toMatchObject({ code: "TSO_LIMIT_REACHED" });
  const before = node.status().memory.stateBytes;
  record(node, { from: "now" });
  await cluster.pass(1_000);
  expect(statusOf(node)?.cursor).toBeDefined();
  expect(node.status().memory.stateBytes).toBe(before);
});

test("a consumer starts although a member has never been heard from", async () => {
  await using cluster = await start(3);
  await sell(cluster.node(1), 1);
  cluster.kill(3);
  await cluster.deploy(2, { till });
  const node = await cluster.deploy(1, { till });
  const { seen } = record(node, { from: "start" });
  await cluster.pass(20_000);
  expect(seen).toEqual([1]);
  expect([...listConsumers(hosted(node).machine.state.tables).keys()]).toHaveLength(1);
});

test("wrong arguments are refused immediately", async () => {
  await using cluster = await start();
  const node = cluster.node(1);
  record(node, { from: "now" });
  expect(() => record(node, { from: "now" })).toThrow("already runs consumer email");
  expect(() => record(node, undefined as never, "a")).toThrow('"now", "start" or a cursor');
  expect(() => record(node, { from: "latest" }, "a")).toThrow("latest");
  expect(() => record(node, { after: "x" } as never, "a")).toThrow("after");
  expect(() => record(node, { from: "now", acceptLoss: true as never }, "a")).toThrow("acceptLoss");
  expect(() => record(node, { from: "now" }, "a b")).toThrow("1 to 48");
});

test("the frozen round and snapshot have formats that release 0.2.0 refuses", () => {
  const round = Buffer.from(fixture.round, "hex");
  const chunk = Buffer.from(fixture.chunk, "hex");
  const decoded: Round = roundCodec.decode(round);
  const state = createState();
  restoreChunk(state, chunk);
  expect([round[1], chunk[1]]).toEqual([2, 3]);
  expect(Buffer.from(roundCodec.encode(decoded))).toEqual(round);
  expect(Buffer.from([...encodeState(state)].at(-1) ?? [])).toEqual(chunk);
  expect([...listConsumers(state.tables)]).toEqual([
    ["email", { cursor: "000000000000007-0000002a", error: undefined, claim: 5n }],
  ]);
});

test("the frozen row of a consumer with rebuild has a format that release 0.11.0 reads", () => {
  const chunk = Buffer.from(fixture.rebuildingChunk, "hex");
  const state = createState();
  restoreChunk(state, chunk);
  expect(Buffer.from([...encodeState(state)].at(-1) ?? [])).toEqual(chunk);
  expect(chunk[1]).toBe(3);
  expect(listConsumers(state.tables).get("search")).toMatchObject({ claim: 5n, canRebuild: true });
});

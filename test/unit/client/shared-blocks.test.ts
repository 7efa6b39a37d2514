/** Compares the results of `getSeq` calls that share a request with what the nodes granted. */
import { status } from "@grpc/grpc-js";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Transport } from "../../../src/client/connection/transport.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import type { SequenceBlock } from "../../../src/client/results.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { type Behaviour, type Conduct, ScriptedWorld } from "../../support/client/client-world.ts";
import { property } from "../../support/property.ts";

const withConduct = (what: Conduct): Behaviour => ({ workMs: 1, replyMs: 1, hint: "right", what });
const honest = withConduct({ type: "honest" });

interface Call {
  readonly key: string;
  readonly count: number;
  readonly startedAt: number;
  endedAt?: number;
  block?: SequenceBlock;
  error?: unknown;
}

function createWorld(script: readonly Behaviour[] = [], nodes: readonly string[] = ["a:1"]) {
  const world = new ScriptedWorld({ nodes, script, random: () => 0.5 });
  world.lead("a:1");
  const client = OracleClient.inWorld(nodes, {}, world);
  const ask = (key: string, count: number): Call => {
    const call: Call = { key, count, startedAt: world.now };
    client.getSeq(key, count).then(
      (block) => Object.assign(call, { block, endedAt: world.now }),
      (error: unknown) => Object.assign(call, { error, endedAt: world.now }),
    );
    return call;
  };
  return { world, client, ask };
}

test("calls of one turn share a request for each key, and get its values in the order of the calls", async () => {
  const { world, ask } = createWorld();
  const calls = [ask("x", 1), ask("y", 2), ask("x", 5), ask("x", 2)];
  await world.run(100);
  expect(calls.map(({ block }) => block)).toEqual([
    { key: "x", start: 1001n, count: 1, epoch: 1n },
    { key: "y", start: 1001n, count: 2, epoch: 1n },
    { key: "x", start: 1002n, count: 5, epoch: 1n },
    { key: "x", start: 1007n, count: 2, epoch: 1n },
  ]);
  expect(world.blocks.get("x")).toEqual([{ key: "x", start: 1001n, count: 8 }]);
});

test("calls from separate callbacks of one turn share a request", async () => {
  const { world, ask } = createWorld();
  for (const count of [1, 2, 3]) world.at(10, () => ask("x", count));
  await world.run(100);
  expect(world.blocks.get("x")).toEqual([{ key: "x", start: 1001n, count: 6 }]);
});

test("closing the client rejects queued calls, even if its timers never run again", async () => {
  const { client } = createWorld();
  const results = Promise.allSettled([client.getSeq("x"), client.getSeq("x", 1, { claim: "a" })]);
  await client.close();
  const closed = { reason: { code: "TSO_CLOSED" } };
  expect(await results).toMatchObject([closed, closed]);
});

test("a later call does not wait for the answer to an earlier one", async () => {
  const { world, ask } = createWorld([withConduct({ type: "silent", done: true }), honest]);
  const first = ask("x", 1);
  await world.run(5);
  const second = ask("x", 1);
  await world.run(50);
  expect(first).not.toHaveProperty("endedAt");
  expect(second.block).toMatchObject({ start: 1002n });
});

test("a call with its own deadline has a separate request, so that its expiry does not affect others", async () => {
  const { world, client, ask } = createWorld();
  const others = [ask("x", 1), ask("x", 1)];
  const alone = client.getSeq("x", 1, { deadlineMs: 1 }).catch((error: unknown) => error);
  await world.run(100);
  expect(await alone).toMatchObject({ code: "TSO_DEADLINE" });
  expect(others.map(({ block }) => block?.start)).toEqual([1001n, 1002n]);
});

test("calls whose total exceeds the server's maximum count are split across requests", async () => {
  const { world, ask } = createWorld();
  const calls = [40_000, 25_536, 1, 65_536, 70_000].map((count) => ask("x", count));
  await world.run(100);
  expect(calls.map(({ error }) => error)).toEqual(calls.map(() => undefined));
  expect(world.blocks.get("x")?.map(({ count }) => count)).toEqual([65_536, 1, 65_536, 70_000]);
});

test("if a shared request is refused, each call is sent separately, because the sum may have been too large", async () => {
  const { world, ask } = createWorld([
    withConduct({ type: "status", code: status.INVALID_ARGUMENT, done: false }),
    honest,
    honest,
  ]);
  const calls = [ask("x", 3), ask("x", 4)];
  await world.run(100);
  expect(calls.map(({ block }) => block)).toMatchObject([
    { start: 1001n, count: 3 },
    { start: 1004n, count: 4 },
  ]);
});

test("a server that grants fewer values at a time gets smaller requests from then on", async () => {
  const { world, ask } = createWorld();
  const { send } = world.transport;
  const asked: number[] = [];
  world.transport.send = ((endpoint, method, request, done) => {
    const { count } = request as { count: number };
    asked.push(count);
    if (count <= 10) return send(endpoint, method, request, done);
    return world.at(world.now + 2, () =>
      done({ type: "status", code: status.INVALID_ARGUMENT, details: "count", hint: undefined }),
    );
  }) as Transport["send"];
  const calls: Call[] = [];
  for (let turn = 0; turn < 20; turn++) {
    calls.push(...Array.from({ length: 8 }, () => ask("x", 3)));
    await world.run(100 * (turn + 1));
  }
  expect(calls.filter(({ error }) => error !== undefined)).toEqual([]);
  expect(asked.filter((count) => count > 10)).toEqual([24, 12, 12]);
  expect(asked.slice(-4), "two callers each").toEqual([6, 6, 6, 6]);
});

const anyConduct: fc.Arbitrary<Conduct> = fc.oneof(
  { weight: 4, arbitrary: fc.constant<Conduct>({ type: "honest" }) },
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("status" as const),
      code: fc.constantFrom(
        status.INVALID_ARGUMENT,
        status.RESOURCE_EXHAUSTED,
        status.FAILED_PRECONDITION,
        status.UNAVAILABLE,
        status.INTERNAL,
      ),
      done: fc.boolean(),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constantFrom("silent" as const, "dropped" as const),
      done: fc.boolean(),
    }),
  },
  { weight: 1, arbitrary: fc.constant<Conduct>({ type: "unsent" }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constant("wrong" as const),
      done: fc.boolean(),
      how: fc.constantFrom("count", "key", "epoch"),
    }),
  },
);
const anyScript = fc.array(
  fc.record({
    workMs: fc.integer({ min: 0, max: 50 }),
    replyMs: fc.integer({ min: 0, max: 50 }),
    what: anyConduct,
    hint: fc.constant("right" as const),
  }),
  { maxLength: 12 },
);
const anyTurns = fc.array(
  fc.record({
    at: fc.integer({ min: 0, max: 100 }),
    callers: fc.array(
      fc.record({ key: fc.constantFrom("x", "y"), count: fc.constantFrom(1, 2, 7, 30_000) }),
      { minLength: 1, maxLength: 6 },
    ),
  }),
  { minLength: 1, maxLength: 8 },
);

property(
  "callers that share requests get distinct values, and any lost value is reported as an unknown outcome",
  fc.property(anyScript, anyTurns, async (script, turns) => {
    const { world, ask } = createWorld(script, ["a:1", "b:1"]);
    const calls: Call[] = [];
    for (const { at, callers } of turns) {
      world.at(at, () => {
        for (const { key, count } of callers) calls.push(ask(key, count));
      });
    }
    await world.run(30_000);
    for (const key of ["x", "y"]) {
      const own = calls.filter((call) => call.key === key);
      const granted = (world.blocks.get(key) ?? []).reduce((sum, { count }) => sum + count, 0);
      const served = own
        .filter(({ block }) => block !== undefined)
        .sort((a, b) => Number((a.block?.start ?? 0n) - (b.block?.start ?? 0n)));
      let free = 1001n;
      for (const { block, count } of served) {
        expect(block, "the block that was asked for").toMatchObject({ key, count });
        expect(block?.start, "each value has one owner").toBeGreaterThanOrEqual(free);
        free = (block?.start ?? 0n) + BigInt(count);
      }
      expect(free, "only granted values are returned").toBeLessThanOrEqual(1001n + BigInt(granted));
      const unknown = own.filter(
        ({ error }) => error instanceof OracleError && error.outcome === "unknown",
      );
      const lost = granted - sumOf(served);
      expect(lost, "values without an owner are covered by unknown outcomes").toBeLessThanOrEqual(
        sumOf(unknown),
      );
    }
    for (const { startedAt, endedAt = Number.POSITIVE_INFINITY } of calls) {
      expect(endedAt - startedAt).toBeLessThanOrEqual(10_250);
    }
  }),
  { quickRuns: 100 },
);

function sumOf(calls: readonly Call[]): number {
  return calls.reduce((sum, { count }) => sum + count, 0);
}

/** All code that a request can start is stopped at a time limit, which is real time. */
import { expect, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, query, table } from "../../../../src/app/index.ts";
import { ANONYMOUS_CALLER } from "../../../../src/lib/grpc/core/service.ts";
import { UNRESTRICTED } from "../../../../src/server/access/user.ts";
import { TestCluster } from "../../../../src/testing/index.ts";

/** Without a time limit, a test fails after this long instead of hanging. */
const ENDLESS_MS = 20_000;
const STOPPED = { code: "TSO_COMMAND_FAILED", detail: expect.stringContaining("stopped") };

async function start() {
  const runs = { endless: 0 };
  const check = (input: string): boolean => {
    if (input === "stray") void Promise.reject(new Error("stray"));
    if (input !== "endless") return true;
    runs.endless += 1;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ENDLESS_MS);
    return true;
  };
  const schema = z.string().refine(check);
  const shop = defineMachine({
    state: { rows: table<number, string>() },
    commands: {
      add: command(schema, ({ rows }, input) => void rows.set(rows.size, input)),
      run: (_, input: string) => check(input),
    },
    queries: {
      report: (_, input: string) => check(input),
      list: query(schema, ({ rows }) => rows.values()),
    },
  });
  const expose = { shop: ["add", "run", "report", "list"] };
  const cluster = await TestCluster.start({ machines: { shop }, expose });
  return { cluster, runs, app: cluster.connect(), [Symbol.asyncDispose]: () => cluster.end() };
}

test.each(["report", "list"] as const)(
  "the endless query %s runs on one node, and fails only its own call",
  async (name) => {
    await using started = await start();
    const { app, runs, cluster } = started;
    const inputs = ["before", "endless", "after"];
    const results = await Promise.allSettled(inputs.map((input) => app.queries.shop[name](input)));
    expect(results).toMatchObject([
      { status: "fulfilled" },
      { reason: STOPPED },
      { status: "fulfilled" },
    ]);
    expect(runs.endless).toBe(1);
    expect(cluster.ids.flatMap((id) => cluster.node(id).status().problems)).toEqual([
      expect.stringMatching(`${name} was stopped.*restart`),
    ]);
  },
);

test("an endless schema refuses only its own command", async () => {
  await using started = await start();
  const { app, runs } = started;
  const calls = ["before", "endless", "after"].map((input) => app.machines.shop.add(input));
  expect((await Promise.allSettled(calls))[1]).toMatchObject({ reason: STOPPED });
  expect([await app.queries.shop.list(""), runs.endless]).toEqual([["before", "after"], 1]);
});

test.each(["report", "add"])("a JSON call of %s is stopped too", async (name) => {
  await using started = await start();
  const { exposed } = started.cluster.node(1).parts.application;
  const admitted = { user: UNRESTRICTED, caller: ANONYMOUS_CALLER, deny: () => expect.fail() };
  const call = { machine: "shop", name, input: "endless", requires: [] };
  const limits = { deadlineMs: 100, signal: undefined };
  await expect(exposed.call(call, admitted, limits)).rejects.toMatchObject(STOPPED);
});

test("an exposed command has a time limit, however busy the leader is", async () => {
  await using started = await start();
  const { app } = started;
  for (let call = 0; call < 100; call++) await app.machines.shop.run("quick");
  await expect(app.machines.shop.run("endless")).rejects.toMatchObject(STOPPED);
});

test("a stray rejection in a query fails that query, instead of ending the process", async () => {
  await using started = await start();
  const { report } = started.app.queries.shop;
  expect(await Promise.allSettled([report("stray"), report("next")])).toMatchObject([
    { reason: { code: "TSO_COMMAND_FAILED" } },
    { value: true },
  ]);
});

/** One caller cannot stop the others. The whole-life simulation combines this with failures. */
import { expect, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, query, table } from "../../../src/app/index.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
import { ANONYMOUS_CALLER } from "../../../src/lib/grpc/core/service.ts";
import { UNRESTRICTED } from "../../../src/server/access/user.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { findClients, spend } from "../../support/client/app-wires.ts";

const WORK_MS = 25;

async function start(nodes = 3) {
  const ran: string[] = [];
  const work = (_: unknown, name: string): void => {
    ran.push(name);
    spend(cluster, WORK_MS);
  };
  const slowly = z.number().refine(() => work(0, "schema") === undefined);
  const shop = defineMachine({
    state: { rows: table<number, number>() },
    commands: { work, checked: command(slowly, (_, input) => input) },
    queries: {
      report: work,
      count: query(z.undefined(), ({ rows }) => rows.size),
      freeze: (): void => spend(cluster, 60_000),
    },
  });
  const expose = { shop: ["work", "checked", "report", "count", "freeze"] };
  const cluster: TestCluster<{ shop: typeof shop }> = await TestCluster.start({
    machines: { shop },
    expose,
    nodes,
    deadlineMs: 60_000,
  });
  const connect = (ids?: readonly number[], adapt?: (world: ClientWorld) => ClientWorld) =>
    cluster.connect({ deadlineMs: 60_000, ...(adapt && { adapt }) }, ids);
  return { cluster, ran, connect, [Symbol.asyncDispose]: () => cluster.end() };
}

const times = <T>(length: number, create: (index: number) => T) =>
  Array.from({ length }, (_, index) => create(index));

test.each(["a client", "a node"])(
  "a light caller waits at most three rounds for the bulk job of %s, which keeps its order",
  async (kind) => {
    await using started = await start();
    const { cluster, ran, connect } = started;
    const light = connect();
    await light.machines.shop.work("first");
    const bulk = kind === "a node" ? cluster.node(2) : connect();
    const names = times(200, (index) => `bulk ${index}`);
    const job = Promise.all(names.map((name) => bulk.machines.shop.work(name)));
    for (let call = 0; call < 10; call++) {
      await cluster.pass(137);
      const before = ran.length;
      await light.machines.shop.work("light");
      expect(ran.lastIndexOf("light") - before).toBeLessThanOrEqual(3);
    }
    expect(ran).not.toContain(names.at(-1));
    await job;
    expect(ran.filter((name) => name.startsWith("bulk"))).toEqual(names);
  },
);

async function startCrowd({ cluster, connect }: Awaited<ReturnType<typeof start>>) {
  const clients = times(100, () => connect());
  await Promise.all(clients.map(({ machines }) => machines.shop.work("first")));
  let isOver = false;
  const loops = clients.map(async ({ machines }) => {
    while (!isOver) await machines.shop.work("crowd");
  });
  await cluster.pass(100);
  return async (): Promise<void> => {
    isOver = true;
    await Promise.all(loops);
  };
}

test("new clients wait their turn, each with one session, however long the queue is", async () => {
  await using started = await start(1);
  const { cluster, connect } = started;
  const stop = await startCrowd(started);
  const began = cluster.now;
  await Promise.all(times(3, () => connect().machines.shop.work("new")));
  expect(cluster.now - began).toBeGreaterThan(2_000);
  expect(cluster.now - began).toBeLessThan(8_000);
  expect(findClients(cluster.node(1), "shop").size).toBe(103);
  await stop();
});

test("a queue of clients does not suspend elections", async () => {
  await using started = await start();
  const { cluster } = started;
  const stop = await startCrowd(started);
  await cluster.pass(3_000);
  const frozen = await cluster.serves();
  cluster.sleep(frozen, 5_000);
  await cluster.pass(3_000);
  const { leader = frozen } = cluster;
  await stop();
  expect(leader).not.toBe(frozen);
});

test("a client whose call is queued keeps its connection to the leader", async () => {
  await using started = await start(1);
  let dials = 0;
  const client = started.connect(undefined, (world) => {
    const { connect } = world.transport;
    world.transport.connect = (...args) => {
      dials += 1;
      return connect.apply(world.transport, args);
    };
    return world;
  });
  await client.machines.shop.work("first");
  const stop = await startCrowd(started);
  await client.machines.shop.work("queued");
  expect(dials).toBe(1);
  await stop();
});

test.each(["queries", "schemas"])(
  "a burst of slow %s leaves room for the commands and queries of others",
  async (kind) => {
    await using started = await start();
    const { cluster, connect } = started;
    const leader = await cluster.serves();
    const heavy = connect([leader]);
    const light = connect([leader]);
    await light.machines.shop.work("first");
    const burst = Promise.all(
      times<unknown>(200, (index) =>
        kind === "queries"
          ? heavy.queries.shop.report("burst")
          : heavy.machines.shop.checked(index),
      ),
    );
    await cluster.pass(100);
    const began = cluster.now;
    await light.machines.shop.work("light");
    await light.queries.shop.count(undefined);
    expect(cluster.now - began).toBeLessThan(500);
    await burst;
    expect(cluster.leader).toBe(leader);
  },
);

/** Keeps one query of each JSON caller waiting on node 1. Such a request lasts until its deadline. */
async function queueQueries({ cluster }: Awaited<ReturnType<typeof start>>, callers: number) {
  const { exposed } = cluster.node(1).parts.application;
  const call = { machine: "shop", name: "report", input: "crowd", requires: [] };
  const limits = { deadlineMs: 60_000, signal: undefined };
  let isOver = false;
  const loops = times(callers, async () => {
    const caller = { ...ANONYMOUS_CALLER };
    const admitted = { user: UNRESTRICTED, caller, deny: () => expect.fail() };
    while (!isOver) await exposed.call(call, admitted, limits);
  });
  await cluster.pass(100);
  return async (): Promise<void> => {
    isOver = true;
    await Promise.all(loops);
  };
}

test.each(["query", "schema"])(
  "a retried %s keeps its place, and gets no better one",
  async (kind) => {
    await using started = await start(1);
    const { ran, connect } = started;
    const { machines, queries } = connect();
    await machines.shop.work("first");
    const callers = 120;
    const stop = await queueQueries(started, callers);
    const before = ran.length;
    await (kind === "query" ? queries.shop.report(kind) : machines.shop.checked(1));
    await stop();
    expect(ran.indexOf(kind) - before).toBeGreaterThan(0.9 * callers);
    expect(ran.indexOf(kind) - before).toBeLessThan(1.2 * callers);
  },
);

test("a call that gets no turn blames the queue, and not the leader", async () => {
  await using started = await start(1);
  const { machines, queries } = started.connect();
  await machines.shop.work("first");
  const stop = await queueQueries(started, 120);
  const limits = { deadlineMs: 1_500 };
  const calls = [queries.shop.report("late", limits), machines.shop.checked(1, limits)];
  const results = await Promise.allSettled(calls);
  await stop();
  const detail = expect.stringContaining("queries or schemas of other requests");
  expect(results).toMatchObject([
    { reason: { code: "TSO_DEADLINE", detail } },
    { reason: { detail } },
  ]);
});

test("a node that was suspended during a query soon serves the next one", async () => {
  await using started = await start(1);
  const { cluster, connect } = started;
  await connect()
    .queries.shop.freeze(undefined)
    .catch(() => undefined);
  const began = cluster.now;
  await connect().queries.shop.count(undefined);
  expect(cluster.now - began).toBeLessThan(500);
});

/** When a `connect` client leaves a node that does not respond, and when it keeps waiting. */
import { describe, expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import type { Method } from "../../../src/client/connection/transport.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import type { Endpoint } from "../../../src/lib/net/endpoint.ts";
import { endpointOf } from "../../../src/testing/failover/node.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { replaceSend } from "../../support/client/app-wires.ts";

const shop = defineMachine({
  state: { rows: table<number, boolean>() },
  commands: { add: ({ rows }) => void rows.set(rows.size, true) },
  queries: { count: ({ rows }) => rows.size },
});
const options = { machines: { shop }, expose: { shop: ["add", "count"] } };
type Cluster = TestCluster<typeof options.machines>;

const PROBE = "getCurrentMaxSafe";
/** Two checks of the watch, which are 200 ms apart, and a few round trips. */
const NOTICE_MS = 500;
/** An ID that stands for a second address of a node. */
const ALIAS = 9;

interface Setup {
  readonly attemptTimeoutMs?: number;
  readonly user?: string;
  /** The node that `ALIAS` reaches. */
  readonly aliased?: number;
  readonly refusesProbes?: boolean;
  /** Called as a request other than a probe is sent. Returns how long it is delayed, in ms. */
  readonly onRequest?: (id: number) => number;
}

/** Connects a client that begins with the first of `ids`, and records where its requests go. */
function connectTo(cluster: Cluster, ids: readonly number[], setup: Setup = {}) {
  const { attemptTimeoutMs = 4_000, user, aliased = ALIAS } = setup;
  const sent: { readonly id: number; readonly method: Method }[] = [];
  const inFlight = new Set<unknown>();
  const route = (endpoint: Endpoint) =>
    endpoint === endpointOf(ALIAS) ? (endpointOf(aliased) as Endpoint) : endpoint;
  const adapt = (world: ClientWorld): ClientWorld => {
    const { transport } = replaceSend(world, (endpoint, method, request, done) => {
      const id = cluster.ids.find((each) => endpointOf(each) === endpoint) ?? ALIAS;
      const record = { id, method };
      sent.push(record);
      if (method === PROBE && setup.refusesProbes) {
        const code = Status.UNIMPLEMENTED;
        return world.timers.after(1, () =>
          done({ type: "status", code, details: "no route", hint: undefined }),
        );
      }
      inFlight.add(record);
      let cancel: ReturnType<typeof world.transport.send>;
      cancel = world.timers.after(method === PROBE ? 0 : (setup.onRequest?.(id) ?? 0), () => {
        cancel = world.transport.send(route(endpoint), method, request, (reply) => {
          inFlight.delete(record);
          done(reply);
        });
      });
      return (connection) => {
        inFlight.delete(record);
        cancel(connection);
      };
    });
    transport.isReady = (endpoint) => world.transport.isReady(route(endpoint));
    transport.connect = (endpoint, done) => world.transport.connect(route(endpoint), done);
    return { ...world, transport, random: () => 0 };
  };
  const app = cluster.connect({ adapt, attemptTimeoutMs, user, deadlineMs: 30_000 }, ids);
  const list = (wanted: Method) => sent.flatMap(({ id, method }) => (method === wanted ? id : []));
  return { app, list, inFlight };
}

async function findRoles(cluster: Cluster) {
  const leader = await cluster.serves();
  const [first = 0, second = 0] = cluster.ids.filter((id) => id !== leader);
  return { leader, first, second };
}

/** Returns how long `call` lasts after another node than `leader` has begun to serve, in ms. */
async function measureLag(cluster: Cluster, leader: number, call: Promise<unknown>) {
  const endedAt = call.then(() => cluster.now);
  await cluster.until("another node leads", () => (cluster.leader ?? leader) !== leader);
  await cluster.serves();
  const servedAt = cluster.now;
  return (await endedAt) - servedAt;
}

describe.each([
  { kind: "command", method: "callInSession" },
  { kind: "query", method: "query" },
] as const)("a $kind", ({ kind, method }) => {
  const call = ({ machines, queries }: ReturnType<typeof connectTo>["app"]) =>
    kind === "command" ? machines.shop.add() : queries.shop.count();

  test.each([0, 21_000])(
    "leaves a silent leader when its successor serves, after %i ms without calls",
    async (idleMs) => {
      await using cluster = await TestCluster.start(options);
      const { leader, first, second } = await findRoles(cluster);
      const { app, inFlight } = connectTo(cluster, [leader, first, second]);
      await call(app);
      await cluster.pass(idleMs);
      cluster.sleep(leader, 6_000);
      expect(await measureLag(cluster, leader, call(app))).toBeLessThan(NOTICE_MS);
      expect(inFlight.size).toBe(0);
      // The old leader now reads the abandoned request.
      await cluster.pass(7_000);
      expect(await app.queries.shop.count()).toBe(kind === "command" ? 2 : 0);
    },
  );

  test("leaves a silent leader that was a follower when it was last used", async () => {
    await using cluster = await TestCluster.start(options);
    const { leader, first, second } = await findRoles(cluster);
    const atFirst = connectTo(cluster, [first, second, leader]).app;
    const atSecond = connectTo(cluster, [second, first, leader]).app;
    // A command would move its client to the leader.
    for (const app of [atFirst, atSecond]) await app.queries.shop.count();
    cluster.handOver();
    await cluster.pass(21_000);
    const successor = await cluster.serves();
    expect(successor).not.toBe(leader);
    cluster.sleep(successor, 6_000);
    const calling = call(successor === first ? atFirst : atSecond);
    expect(await measureLag(cluster, successor, calling)).toBeLessThan(NOTICE_MS);
  });

  test("leaves a silent leader that was replaced before the call", async () => {
    await using cluster = await TestCluster.start(options);
    const { leader, first, second } = await findRoles(cluster);
    const { app } = connectTo(cluster, [leader, first, second]);
    await call(app);
    cluster.sleep(leader, 20_000);
    await cluster.pass(5_000);
    expect(await measureLag(cluster, leader, call(app))).toBeLessThan(NOTICE_MS);
  });

  test("leaves a silent leader that it reaches after a follower has given up", async () => {
    await using cluster = await TestCluster.start(options);
    const { leader, first, second } = await findRoles(cluster);
    const { app, list } = connectTo(cluster, [first, leader, second], { attemptTimeoutMs: 1_800 });
    await call(app);
    cluster.sleep(leader, 20_000);
    expect(await measureLag(cluster, leader, call(app))).toBeLessThan(NOTICE_MS);
    expect(list(method)).toContain(leader);
  });

  test("stays at a follower that responds to nothing for less than the attempt timeout", async () => {
    await using cluster = await TestCluster.start(options);
    const { leader, first, second } = await findRoles(cluster);
    const { app, list } = connectTo(cluster, [first, second, leader]);
    await app.queries.shop.count();
    // The role is due for a refresh, whose probe has to wait too.
    await cluster.pass(5_000);
    cluster.sleep(first, 1_500);
    await call(app);
    expect(new Set([...list(method), ...list(PROBE)])).toEqual(new Set([first]));
  });

  test("stays at a slow leader that has two addresses", async () => {
    await using cluster = await TestCluster.start(options);
    const { leader, first } = await findRoles(cluster);
    const setup = { aliased: leader, onRequest: () => 1_500 };
    const { app, list } = connectTo(cluster, [leader, ALIAS, first], setup);
    await call(app);
    expect(list(PROBE)).toContain(ALIAS);
    expect(list(method)).toEqual([leader]);
  });
});

test("a slow first query stays at its follower", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first } = await findRoles(cluster);
  const { app, list } = connectTo(cluster, [first, leader], { onRequest: () => 1_500 });
  await app.queries.shop.count();
  expect(list("query")).toEqual([first]);
});

test("a command that stalls each leader until it is replaced moves only once", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first, second } = await findRoles(cluster);
  let isStalling = false;
  const onRequest = (id: number): number => {
    if (isStalling) cluster.sleep(id, 6_000);
    return 0;
  };
  const setup = { attemptTimeoutMs: 10_000, onRequest };
  const { app, list } = connectTo(cluster, [leader, first, second], setup);
  await app.machines.shop.add();
  isStalling = true;
  await app.machines.shop.add();
  isStalling = false;
  expect(list("callInSession").slice(1)).toEqual([leader, expect.any(Number)]);
  expect(await app.queries.shop.count()).toBe(2);
});

test("a user who may only call one query can probe", async () => {
  const access = { reader: { call: { shop: ["count"] } } };
  await using cluster = await TestCluster.start({ ...options, access });
  const { leader, first, second } = await findRoles(cluster);
  const { app } = connectTo(cluster, [leader, first, second], { user: "reader" });
  await app.queries.shop.count();
  cluster.sleep(leader, 20_000);
  expect(await measureLag(cluster, leader, app.queries.shop.count())).toBeLessThan(NOTICE_MS);
});

test("behind proxies that refuse probes, a query moves after the attempt timeout", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first, second } = await findRoles(cluster);
  const { app, list } = connectTo(cluster, [leader, first, second], { refusesProbes: true });
  await app.queries.shop.count();
  cluster.sleep(leader, 20_000);
  await app.queries.shop.count();
  expect([list("query"), list(PROBE)]).toEqual([
    [leader, leader, first],
    [leader, first],
  ]);
});

test("a busy client probes its node once per attempt timeout, unless it has only one endpoint", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first } = await findRoles(cluster);
  const single = connectTo(cluster, [leader]);
  const pair = connectTo(cluster, [leader, first]);
  for (let call = 0; call < 50; call++) {
    await Promise.all([single.app.queries.shop.count(), pair.app.queries.shop.count()]);
    await cluster.pass(100);
  }
  expect([single.list(PROBE), pair.list(PROBE)]).toEqual([[], [leader, leader]]);
});

test("closing a client ends its probes", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first, second } = await findRoles(cluster);
  const { app, inFlight } = connectTo(cluster, [leader, first, second], {
    attemptTimeoutMs: 20_000,
  });
  for (const id of cluster.ids) cluster.sleep(id, 30_000);
  const failure = app.queries.shop.count().catch((error: unknown) => error);
  await cluster.pass(3_000);
  expect(inFlight.size).toBe(4);
  await app.close();
  expect(await failure).toMatchObject({ code: "TSO_CLOSED" });
  expect(inFlight.size).toBe(0);
});

/** Which node a `connect` client uses. */
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import type { Method } from "../../../src/client/connection/transport.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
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

/** Connects a client that begins with the first of `ids`, and records where its requests go. */
function connectTo(cluster: Cluster, ids: readonly number[]) {
  const sent: { readonly id: number; readonly method: Method | "probe" }[] = [];
  const adapt = (world: ClientWorld): ClientWorld => ({
    ...replaceSend(world, (endpoint, method, request, done) => {
      const id = ids.find((each) => endpointOf(each) === endpoint) ?? 0;
      sent.push({ id, method: Object(request).calls?.length === 0 ? "probe" : method });
      return world.transport.send(endpoint, method, request, done);
    }),
    random: () => 0,
  });
  const list = (wanted: Method | "probe") =>
    sent.flatMap(({ id, method }) => (method === wanted ? id : []));
  return { app: cluster.connect({ adapt }, ids), list };
}

async function findRoles(cluster: Cluster) {
  const leader = await cluster.serves();
  const [first = 0, second = 0] = cluster.ids.filter((id) => id !== leader);
  return { leader, first, second };
}

test("commands move to each new leader without waiting for a silent node, and queries stay", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first, second } = await findRoles(cluster);
  const { app, list } = connectTo(cluster, [first, second, leader]);
  cluster.sleep(second, 1_000);
  await app.machines.shop.add();
  expect(list("probe")).toEqual([]);
  const began = cluster.now;
  for (let call = 0; call < 5; call++) await app.machines.shop.add();
  expect(cluster.now - began).toBeLessThan(500);
  expect(await app.queries.shop.count()).toBe(6);
  expect([list("callInSession").at(-1), list("query")]).toEqual([leader, [first]]);

  await cluster.pass(2_000);
  cluster.handOver();
  await cluster.until("another node leads", () => (cluster.leader ?? leader) !== leader);
  for (let call = 0; call < 5; call++) await app.machines.shop.add();
  expect(list("callInSession").at(-1)).toBe(cluster.leader);
});

test("a client whose endpoints lack the leader rarely searches for it", async () => {
  await using cluster = await TestCluster.start(options);
  const { first, second } = await findRoles(cluster);
  const { app, list } = connectTo(cluster, [first, second]);
  for (let call = 0; call < 100; call++) {
    await app.machines.shop.add();
    await cluster.pass(100);
  }
  expect(list("probe")).toEqual([second, second, second, second]);
  expect(new Set(list("callInSession"))).toEqual(new Set([first]));
});

test("a silent node is tried after those that answer, and is not forgotten", async () => {
  await using cluster = await TestCluster.start(options);
  const { leader, first, second } = await findRoles(cluster);
  const { app, list } = connectTo(cluster, [leader, first, second]);
  await app.queries.shop.count();
  cluster.sleep(leader, 60_000);
  cluster.partition(first, 60_000);
  await expect(app.queries.shop.count()).rejects.toMatchObject({ code: "TSO_NO_LEADER" });
  const tried = list("query").slice(1);
  expect(tried.slice(0, 5)).toEqual([leader, first, second, first, second]);
  expect(tried.slice(5)).toContain(leader);
});

test.each(["command", "query"])(
  "behind one address, a %s reaches another node when its node has lost its peers",
  async (kind) => {
    await using cluster = await TestCluster.start(options);
    const { leader, first } = await findRoles(cluster);
    // Like a load balancer, this changes only where new connections go.
    let ready = endpointOf(first) as Endpoint;
    let connected = ready;
    const adapt = ({ transport, ...world }: ClientWorld): ClientWorld => ({
      ...world,
      transport: {
        isReady: () => transport.isReady(connected),
        connect: (_, done) => {
          connected = ready;
          return transport.connect(connected, done);
        },
        send: (_, ...args) => transport.send(connected, ...args),
        disconnect: () => transport.disconnect(connected),
        close: () => transport.close(),
      },
    });
    const app = cluster.connect({ adapt }, [first]);
    await app.machines.shop.add();
    cluster.partition(first, 60_000);
    ready = endpointOf(leader) as Endpoint;
    if (kind === "command") await app.machines.shop.add();
    expect(await app.queries.shop.count()).toBe(kind === "command" ? 2 : 1);
  },
);

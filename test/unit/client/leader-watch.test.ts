import { expect, test } from "vitest";
import type { Method } from "../../../src/client/connection/transport.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { LeaderHint } from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";

const NODES = ["a:1", "b:1", "c:1"];
const PROBE = "getCurrentMaxSafe";

/** A client that has had responses from the leader `a:1`. `d:1` is not one of its endpoints. */
async function createWorld({ endpoints = NODES, sessions = true } = {}) {
  const world = new ScriptedWorld({
    nodes: [...NODES, "d:1"],
    script: [],
    random: () => 0,
    sessions,
  });
  const network = {
    sent: [] as { readonly endpoint: string; readonly method: Method }[],
    /** How long the responses of each endpoint are delayed, in ms. */
    delays: new Map<string, number>(),
    /** Further addresses of nodes. */
    aliases: new Map<string, string>(),
    /** The leader that followers name in their responses to probes. */
    hint: undefined as { readonly endpoint: string; readonly epoch: bigint } | undefined,
    open: 0,
    count: (method: Method, endpoint?: string): number =>
      network.sent.filter(
        (each) => each.method === method && each.endpoint === (endpoint ?? each.endpoint),
      ).length,
  };
  const { send, connect, isReady } = world.transport;
  const nodeAt = (endpoint: string): string => network.aliases.get(endpoint) ?? endpoint;
  world.transport.isReady = (endpoint) => isReady(nodeAt(endpoint));
  world.transport.connect = (endpoint, done) => connect(nodeAt(endpoint), done);
  world.transport.send = (endpoint, method, request, done) => {
    network.sent.push({ endpoint, method });
    network.open += 1;
    let cancelDelay = (): void => undefined;
    const cancel = send(nodeAt(endpoint), method, request, (reply) => {
      const hint =
        network.hint &&
        LeaderHint.encode({
          leaderEndpoint: network.hint.endpoint,
          leaderEpoch: { hi: 0n, lo: network.hint.epoch },
        }).finish();
      cancelDelay = world.at(world.now + (network.delays.get(endpoint) ?? 0), () => {
        network.open -= 1;
        done(method === PROBE && reply.type === "answer" ? { ...reply, hint } : reply);
      });
    });
    return (connection) => {
      network.open -= 1;
      cancel(connection);
      cancelDelay();
    };
  };
  world.lead("a:1");
  const client = OracleClient.inWorld(endpoints, {}, world);
  const first = Promise.all([client.getTs(), client.getSeq("first")]);
  await world.run(1_000);
  await first;
  network.sent.length = 0;
  /** Runs the world for 10 s. Returns the result of `call`, and how long it took. */
  const finish = async <T>(call: Promise<T>): Promise<{ value: T; ms: number }> => {
    const startedAt = world.now;
    const result = call.then((value) => ({ value, ms: world.now - startedAt }));
    result.catch(() => undefined);
    await world.run(startedAt + 10_000);
    return result;
  };
  return { world, client, network, finish };
}

test("a leader that responds in time causes no probes, and one timer serves all requests", async () => {
  const { world, client, network, finish } = await createWorld();
  let timers = 0;
  const { after } = world.timers;
  world.timers.after = (ms, run) => {
    timers += 1;
    return after(ms, run);
  };
  network.delays.set("a:1", 8);
  const renewing = async (): Promise<void> => {
    for (let count = 0; count < 100; count++) await client.renewLease(7n);
  };
  const { ms } = await finish(renewing());
  expect(network.count(PROBE)).toBe(0);
  expect(timers).toBeLessThanOrEqual(ms / 100 + 1);
});

test("a slow leader keeps its requests and gets no others, however many calls wait", async () => {
  const { client, network, finish } = await createWorld();
  network.delays.set("a:1", 1_500);
  await finish(Promise.all(Array.from({ length: 50 }, () => client.renewLease(7n))));
  expect(network.count("renewLease")).toBe(50);
  expect(network.count(PROBE, "a:1")).toBe(0);
  expect(network.count(PROBE, "b:1")).toBeGreaterThan(0);
  expect(network.count(PROBE, "b:1")).toBeLessThanOrEqual(15);
});

test("a slow request causes no probes while its node answers other requests", async () => {
  const { world, client, network, finish } = await createWorld();
  network.delays.set("a:1", 1_500);
  const slow = client.renewLease(7n);
  await world.run(world.now + 10);
  network.delays.clear();
  for (let ms = 0; ms < 1_500; ms += 50) world.at(world.now + ms, () => void client.getTs());
  await finish(slow);
  expect(network.count(PROBE)).toBe(0);
});

test("a request that waits on the server for a lease is not treated as overdue", async () => {
  const { world, client, network } = await createWorld();
  const { send } = world.transport;
  world.transport.send = (endpoint, method, ...rest) =>
    method === "acquireExclusiveLease" ? () => undefined : send(endpoint, method, ...rest);
  const waiting = client.withLease("job", { ifHeld: "wait" }, () => undefined);
  waiting.catch(() => undefined);
  await world.run(world.now + 1_050);
  expect(network.count(PROBE)).toBe(0);
  await world.run(world.now + 300);
  expect(network.count(PROBE)).toBeGreaterThan(0);
});

test("a slow leader is not mistaken for its own successor at another address", async () => {
  const { client, network, finish } = await createWorld({ endpoints: [...NODES, "alias:1"] });
  network.aliases.set("alias:1", "a:1");
  network.delays.set("a:1", 1_500);
  await finish(client.renewLease(7n));
  expect(network.count(PROBE, "alias:1")).toBeGreaterThan(0);
  expect(network.count("renewLease")).toBe(1);
  expect(client.cachedLeader?.endpoint).toBe("a:1");
});

test("a hint leads to a successor that is not among the endpoints", async () => {
  const { world, client, network, finish } = await createWorld();
  network.delays.set("a:1", 60_000);
  world.lead("d:1");
  network.hint = { endpoint: "d:1", epoch: 2n };
  expect((await finish(client.getTs())).ms).toBeLessThan(300);
  expect(network.count("getTs")).toBe(2);
});

test("a hint alone does not move a request", async () => {
  const { client, network, finish } = await createWorld();
  network.delays.set("a:1", 1_500);
  network.hint = { endpoint: "d:1", epoch: 2n };
  await finish(client.getTs());
  expect(network.count(PROBE, "d:1")).toBeGreaterThan(0);
  expect(network.count("getTs")).toBe(1);
});

test("a request that must not be sent twice waits for the old leader, while later ones go to the new one", async () => {
  const { world, client, network, finish } = await createWorld({ sessions: false });
  network.delays.set("a:1", 5_000);
  const early = client.getSeq("invoices");
  await world.run(world.now + 50);
  world.lead("b:1");
  await world.run(world.now + 300);
  const probes = network.count(PROBE);
  const later = await finish(client.getSeq("invoices"));
  expect(later.ms).toBeLessThan(10);
  expect(later.value.start).toBe((await early).start + 1n);
  expect(network.count("getSeq")).toBe(2);
  expect(network.count(PROBE)).toBe(probes);
});

test("a request that must not be sent twice moves if it was still waiting for a connection", async () => {
  const { world, client, network, finish } = await createWorld({ sessions: false });
  world.reach("a:1", "silent");
  world.lead("b:1");
  expect((await finish(client.getSeq("invoices"))).ms).toBeLessThan(300);
  expect(network.count("getSeq")).toBe(1);
});

test("a node that was found silent is not given a second period of grace", async () => {
  const { world, client, network } = await createWorld();
  network.delays.set("a:1", 60_000);
  client.getTs({ deadlineMs: 250 }).catch(() => undefined);
  await world.run(world.now + 1_000);
  world.lead("b:1");
  let isServed = false;
  void client.getTs().then(() => {
    isServed = true;
  });
  await world.run(world.now + 150);
  expect(isServed).toBe(true);
});

test("closing the client ends its probes", async () => {
  const { world, client, network } = await createWorld({ sessions: false });
  for (const node of NODES) network.delays.set(node, 60_000);
  client.getTs().catch(() => undefined);
  await world.run(world.now + 550);
  expect(network.open).toBe(NODES.length);
  await client.close();
  await world.run(world.now);
  expect(network.open).toBe(0);
});

test.each([
  ["a timestamp", (client: OracleClient) => client.getTs({ deadlineMs: 60_000 })],
  ["a block", (client: OracleClient) => client.getSeq("slow", 1, { deadlineMs: 60_000 })],
])("the attempts for %s grow until they outlast a slow leader", async (_, call) => {
  const { world, client, network } = await createWorld();
  network.delays.set("a:1", 5_000);
  const [result] = await Promise.allSettled([call(client), world.run(world.now + 61_000)]);
  expect(result).toMatchObject({ status: "fulfilled" });
});

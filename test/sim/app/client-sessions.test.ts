/** The life of a client's session, and its bounds. */
import { expect, test, vi } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import type { ClientWorld } from "../../../src/client/routing/retry.ts";
import type { Endpoint } from "../../../src/lib/net/endpoint.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { roundCodec } from "../../../src/machine/round.ts";
import { HELD_BYTES_MAX } from "../../../src/machine/sessions/client-draft.ts";
import { encodeState } from "../../../src/machine/snapshot.ts";
import { endpointOf } from "../../../src/testing/failover/node.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import {
  ageSessions,
  findClients,
  openWire,
  replaceSend,
  sendOnce,
} from "../../support/client/app-wires.ts";

const KIB = 1024;
const store = defineMachine({
  state: { rows: table<number, string>() },
  commands: {
    add({ rows }, bytes: number) {
      rows.set(rows.size, "x".repeat(bytes));
      return rows.size;
    },
    remove: ({ rows }) => rows.delete(rows.size - 1),
    echo: (_, bytes: number) => "x".repeat(bytes),
  },
});
const machines = { store };
const expose = { store: ["add", "remove", "echo"] };
const access = { shop: { call: { store: true } }, blog: { call: { store: true } } } as const;
const NODE = endpointOf(1) as Endpoint;

type Cluster = TestCluster<typeof machines>;

const countRows = (cluster: Cluster) => cluster.node(1).read(({ store }) => store.rows.size);
const findSessions = (cluster: Cluster) => findClients(cluster.node(1), "store");
const toCode = (call: Promise<unknown>) =>
  call.then(
    () => "ok",
    (error) => error.code,
  );

/** Returns a request with the next serials of the oldest session. */
function createRequest(cluster: Cluster, command: string, inputs: readonly number[]) {
  const [{ id, applied } = expect.fail("there is no session")] = findSessions(cluster).values();
  const calls = inputs.map((input, index) => ({
    serial: BigInt(applied + 1 + index),
    command,
    input: encodeValue("an input", input),
    requires: [],
  }));
  return {
    machine: "store",
    session: id.disk,
    calls,
    waitMs: 500,
    deadlineMs: 5_000,
    isResent: false,
  };
}

test("another user can neither use a session, nor read its results, nor close it", async () => {
  await using cluster = await TestCluster.start({ machines, expose, access, nodes: 1 });
  const app = cluster.connect({ user: "shop" });
  await app.machines.store.add(1);
  const wire = openWire(cluster, "blog");
  const next = createRequest(cluster, "add", [1]);
  const answered = { ...next, calls: next.calls.map((call) => ({ ...call, serial: 1n })) };
  const denied = { type: "status", details: expect.stringContaining("session of another user") };
  expect(await sendOnce(wire, NODE, "callInSession", next)).toMatchObject(denied);
  expect(await sendOnce(wire, NODE, "callInSession", answered)).toMatchObject(denied);
  expect(await sendOnce(wire, NODE, "closeCallSession", next)).toMatchObject(denied);
  expect(await app.machines.store.add(1)).toBe(2);
});

test("a copy of a batch that reaches the leader after its session has ended does not run", async () => {
  await using cluster = await TestCluster.start({ machines, expose });
  const leader = await cluster.serves();
  const lagging = (leader % 3) + 1;
  const app = cluster.connect({}, [leader]);
  await app.machines.store.add(1);
  await cluster.states();
  const request = { ...createRequest(cluster, "add", [1]), waitMs: 10_000 };
  cluster.partition(lagging, 10_000);
  await app.machines.store.add(1);
  await app.close();
  const reply = sendOnce(
    openWire(cluster),
    endpointOf(lagging) as Endpoint,
    "callInSession",
    request,
  );
  // The partition may lose that offer, so the leader also receives it directly.
  const calls = request.calls.map(({ serial, command, input }) => ({
    serial: Number(serial),
    command,
    input,
  }));
  const session = { disk: request.session, boot: 0, nonce: 0 };
  const batch = { session, waitingFrom: 2, after: 0, calls };
  const { proposer } = cluster.node(leader).parts.application.findMachine("store");
  proposer.offer({ batch, deadlineMs: 5_000, isResent: true });
  await cluster.heal();
  expect(await reply).toMatchObject({ value: { isSessionEnded: true, results: [] } });
  expect([await countRows(cluster), findSessions(cluster).size, cluster.faults]).toEqual([
    2,
    0,
    [],
  ]);
});

test("a session holds a bounded amount of results, and its later calls wait", async () => {
  await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
  const app = cluster.connect();
  const sizes = Array.from({ length: 40 }, (_, index) => 100 * KIB + index);
  const results = await Promise.all(sizes.map((bytes) => app.machines.store.echo(bytes)));
  expect(results.map(({ length }) => length)).toEqual(sizes);

  const request = createRequest(cluster, "echo", sizes);
  const wire = openWire(cluster);
  for (let copy = 0; copy < 3; copy++) await sendOnce(wire, NODE, "callInSession", request);
  expect(findSessions(cluster).bytes).toBeGreaterThan(HELD_BYTES_MAX);
  expect(findSessions(cluster).bytes).toBeLessThan(HELD_BYTES_MAX + 110 * KIB);
});

test("a user's abandoned sessions stop neither its open ones nor another user", async () => {
  const options = { machines, expose, access, nodes: 1, maxStateBytes: 8 * KIB * KIB };
  await using cluster = await TestCluster.start(options);
  const early = cluster.connect({ user: "shop" }).machines.store;
  await early.add(1, { claim: "first" });
  const callOnce = (user: string) =>
    toCode(cluster.connect({ user }).machines.store.echo(20 * KIB));
  const codes: string[] = [];
  for (let count = 0; count < 30; count++) codes.push(await callOnce("shop"));
  expect(new Set(codes)).toEqual(new Set(["ok", "TSO_OVERLOADED"]));
  expect(findSessions(cluster).bytes).toBeLessThan(512 * KIB);
  expect(await callOnce("blog")).toBe("ok");
  expect(await early.add(1)).toBe(2);

  // Results fill the rest of the user's room, and a refused call has no effect.
  await cluster.connect({ user: "blog" }).machines.store.echo(250 * KIB);
  expect(await toCode(early.add(1))).toBe("TSO_OVERLOADED");
  expect(await toCode(early.add(1, { claim: "second" }))).toBe("TSO_OVERLOADED");
  expect(await early.add(1, { claim: "first" }), "a retry receives its result").toBe(1);
  expect(await toCode(early.add(2, { claim: "first" }))).toBe("TSO_CLAIM_DIFFERS");
  expect(await countRows(cluster)).toBe(2);
  ageSessions(cluster.node(1), "store");
  await cluster.until("the sessions have ended", () => findSessions(cluster).size === 0);
  expect(await callOnce("shop")).toBe("ok");
});

test("a full state can still open a session for the command that deletes rows", async () => {
  await using cluster = await TestCluster.start({
    machines,
    expose,
    nodes: 1,
    maxStateBytes: 64 * KIB,
  });
  const { add } = cluster.node(1).machines.store;
  for (const bytes of [8 * KIB, 0]) {
    await cluster.until("the state is full", async () => (await toCode(add(bytes))) !== "ok");
  }
  const remote = cluster.connect().machines.store;
  expect(await toCode(remote.add(0))).toBe("TSO_LIMIT_REACHED");
  expect(await remote.remove()).toBe(true);
});

test.each(["between calls", "before it reads a response"])(
  "a client that was frozen %s does not use its expired session",
  async (when) => {
    await using cluster = await TestCluster.start({ machines, expose, nodes: 1 });
    let frozenMs = 0;
    const adapt = (world: ClientWorld): ClientWorld => {
      const timers = { ...world.timers, wall: () => world.timers.wall() + frozenMs };
      return replaceSend({ ...world, timers }, (endpoint, method, request, done) =>
        world.transport.send(endpoint, method, request, (reply) => {
          if (method === "callInSession" && when !== "between calls") frozenMs = 720_000;
          done(reply);
        }),
      );
    };
    const { add } = cluster.connect({ adapt }).machines.store;
    await add(1);
    frozenMs = 720_000;
    ageSessions(cluster.node(1), "store");
    await cluster.until("the session has ended", () => findSessions(cluster).size === 0);
    expect(await add(1)).toBe(2);
  },
);

test("during an outage, only the calls of the first request have an unknown outcome", async () => {
  await using cluster = await TestCluster.start({ machines, expose });
  const { add } = cluster.connect({ deadlineMs: 4_000 }, [1]).machines.store;
  await add(1);
  cluster.kill(2);
  cluster.kill(3);
  const first = toCode(add(1));
  await cluster.pass(100);
  const later = [];
  for (let second = 0; second < 6; second++) {
    later.push(toCode(add(1)));
    await cluster.pass(1_000);
  }
  expect(await first).toBe("TSO_OUTCOME_UNKNOWN");
  expect(new Set(await Promise.all(later))).toEqual(new Set(["TSO_DEADLINE"]));
  await cluster.heal();
  expect(await add(1)).toBeLessThanOrEqual(3);
});

test("the first session opens although a member has never been heard from", async () => {
  await using cluster = await TestCluster.start({ machines, expose });
  await cluster.node(1).machines.store.add(1);
  for (const id of cluster.ids) cluster.kill(id);
  for (const id of [1, 2]) cluster.restart(id);
  await cluster.serves();
  expect(await cluster.connect().machines.store.add(1)).toBe(2);
});

test("an application that exposes nothing writes no format that 0.2.0 cannot read", async () => {
  using encode = vi.spyOn(roundCodec, "encode");
  await using cluster = await TestCluster.start({ machines, nodes: 1 });
  /** Each encoding is an array of two, whose first element is the format. */
  const findNewestFormats = () => {
    const { state } = cluster.node(1).parts.application.findMachine("store").machine;
    const rounds: Uint8Array[] = encode.mock.results.map(({ value }) => value);
    return [rounds, [...encodeState(state)]].map((all) =>
      Math.max(...all.map((bytes) => bytes[1] ?? 0)),
    );
  };
  await cluster.node(1).machines.store.add(1);
  expect(await toCode(cluster.connect().machines.store.add(1))).toBe("TSO_NOT_ACTIVE");
  ageSessions(cluster.node(1), "store");
  await cluster.pass(2_000);
  expect(findNewestFormats()).toEqual([1, 2]);
  await cluster.deploy(1, machines, { expose });
  await cluster.connect().machines.store.add(1);
  expect(findNewestFormats()).toEqual([3, 3]);
});

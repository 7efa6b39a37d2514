/** Sessions of clients: lost, refused, idle, or cloned with their process. */
import { describe, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { readLostRequest, textOf } from "../../../src/client/sequences/lost-request.ts";
import type { LogFields } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";
import { createStatus } from "../../support/client/tapped-client.ts";

test("clients that were given the same session before and after a recovery get different values", async () => {
  const prng = createPrng(1);
  const random = (): number => prng.next();
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random, sessions: true });
  world.lead("a:1");
  const clients = [0, 1].map(() => OracleClient.inWorld(["a:1"], {}, world));
  const starts: bigint[] = [];
  const take = async (client: OracleClient): Promise<void> => {
    const taking = client.getSeq("invoices");
    await world.run(world.now + 20);
    starts.push((await taking).start);
  };
  for (const client of clients) {
    world.forgetSessions();
    await take(client);
  }
  for (let round = 0; round < 5; round++) for (const client of clients) await take(client);
  expect(new Set(starts).size).toBe(12);
});

test("an error names the deadline that the caller gave, even if a session had to be opened", async () => {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const client = OracleClient.inWorld(["a:1"], {}, world);
  const taking = client.getSeq("invoices", 1, { deadlineMs: 4 });
  const [taken] = await Promise.allSettled([taking, world.run(20)]);
  expect(taken).toMatchObject({ reason: { message: expect.stringContaining("within 4 ms") } });
});

test("a call that is aborted in the turn in which it was made takes nothing", async () => {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const client = OracleClient.inWorld(["a:1"], {}, world);
  const take = async (signal?: AbortSignal) => {
    const taking = client.getSeq("invoices", 1, { signal }).then(({ start }) => start, String);
    await world.run(world.now + 20);
    return taking;
  };
  const first = await take();
  const abort = new AbortController();
  const aborted = take(abort.signal);
  abort.abort("no longer wanted");
  expect(await aborted).toBe("no longer wanted");
  expect(await take()).toBe(BigInt(first) + 1n);
});

test.each([0, -1, 1.5, 2 ** 53])("the claim of an error with serial %d is refused", (serial) => {
  const text = textOf({ session: 1, serial, blocks: [{ key: "k", count: 1 }] });
  expect(() => readLostRequest(text)).toThrow("was truncated or modified");
});

/** A client whose calls are recorded. `intercept` may replace the reply to a request. */
function watchedClient(
  intercept: (method: string, count: number) => object | undefined = () => undefined,
) {
  const world = new ScriptedWorld({ nodes: ["a:1"], script: [], random: () => 0, sessions: true });
  world.lead("a:1");
  const methods: string[] = [];
  const events: unknown[] = [];
  const { send } = world.transport;
  world.transport.send = (endpoint, method, request, done) => {
    methods.push(method);
    const reply = intercept(method, methods.filter((each) => each === method).length);
    if (reply === undefined) return send(endpoint, method, request, done);
    return world.at(world.now + 1, () => done(reply as never));
  };
  const log = ({ event }: LogFields) => void events.push(event);
  const logger = { debug: log, info: log, warn: log, error: log };
  const client = OracleClient.inWorld(["a:1"], { logger }, world);
  const take = async () => {
    const taking = client.getSeq("invoices").catch((error) => error);
    await world.run(world.now + 1_000);
    return taking;
  };
  return { world, client, methods, events, take };
}

const refusal = (code: number, message: string) => ({
  type: "answer",
  value: { answers: [{ starts: [], refusal: { code, message } }], epoch: { hi: 0n, lo: 1n } },
});
const REFUSALS = {
  closed: refusal(Status.NOT_FOUND, "unknown session 1"),
  full: refusal(Status.RESOURCE_EXHAUSTED, "overloaded: 1000000 answers are kept already"),
};
const TURNED_OFF = createStatus(Status.RESOURCE_EXHAUSTED, "this server keeps no sessions");
/** A client replaces its session after this time. */
const IDLE_MS = 61 * 60_000;
const LOST = { type: "lost", sent: true, reason: "transport", details: "scripted drop" };

test.each(["closed", "full"] as const)("a session that is %s is replaced", async (why) => {
  const { take, methods, events } = watchedClient((method, count) =>
    method === "claimSeq" && count === 1 ? REFUSALS[why] : undefined,
  );
  expect(await take()).toMatchObject({ count: 1 });
  expect(methods).toEqual(["openSession", "claimSeq", "openSession", "claimSeq"]);
  expect(events).toEqual(["session-replaced"]);
});

test.each([
  ["are closed too", REFUSALS.closed],
  ["cannot be used through a proxy", createStatus(Status.UNIMPLEMENTED)],
])("if new sessions %s, calls continue without one", async (_, reply) => {
  const { take, methods, events } = watchedClient((method) =>
    method === "claimSeq" ? reply : undefined,
  );
  const first = await take();
  const second = await take();
  expect(second.start).toBe(first.start + 1n);
  expect(methods.filter((method) => method === "openSession")).toHaveLength(4);
  expect(events.filter((event) => event === "session-unavailable")).toHaveLength(1);
});

test("if new sessions are full too, the call fails, and the next one has a session", async () => {
  const { take, methods } = watchedClient((method, count) =>
    method === "claimSeq" && count <= 2 ? REFUSALS.full : undefined,
  );
  expect(await take()).toMatchObject({ code: "TSO_OVERLOADED" });
  expect(await take()).toMatchObject({ count: 1 });
  expect(methods).not.toContain("getSeq");
});

test.each([
  ["closed", undefined],
  ["full", expect.any(String)],
] as const)("after a lost answer, a session that is %s is not replaced", async (why, claim) => {
  const { take, methods } = watchedClient((method, count) => {
    if (method !== "claimSeq") return undefined;
    return count === 1 ? LOST : REFUSALS[why];
  });
  const error = await take();
  expect([error.code, error.claim]).toEqual(["TSO_OUTCOME_UNKNOWN", claim]);
  expect(methods).toEqual(["openSession", "claimSeq", "claimSeq"]);
});

test("a refused session is logged once", async () => {
  const { world, take, events } = watchedClient((method) =>
    method === "openSession" ? TURNED_OFF : undefined,
  );
  await take();
  await world.run(60_000);
  expect(await take()).toMatchObject({ count: 1 });
  expect(events).toEqual(["session-unavailable"]);
});

/** A client whose `OpenSession` gets `reply` from `fromMs` until `untilMs`. */
function refusedClient(reply: object, untilMs = Number.POSITIVE_INFINITY, fromMs = 0) {
  const watched = watchedClient((method) => {
    const { now } = watched.world;
    if (now < fromMs || now >= untilMs) return undefined;
    return method === "openSession" ? reply : undefined;
  });
  const takeMany = async (count: number, deadlineMs = 10_000) => {
    const { world, client } = watched;
    const calls = Array.from({ length: count }, () =>
      client.getSeq("invoices", 1, { deadlineMs }).then(
        () => "granted",
        (error) => error.code,
      ),
    );
    await world.run(world.now + Math.min(deadlineMs, 4_000));
    return Promise.all(calls);
  };
  return { ...watched, takeMany };
}

test.each([
  ["Rust tsoracle", createStatus(Status.UNIMPLEMENTED, "")],
  ["a server whose sessions are turned off", TURNED_OFF],
  ["a proxy without the route", createStatus(Status.NOT_FOUND)],
  ["a proxy that denies the method", createStatus(Status.PERMISSION_DENIED)],
])("the refusal of %s is believed immediately, and remembered", async (_, reply) => {
  const { take, methods } = refusedClient(reply);
  await take();
  await take();
  expect(methods).toEqual(["openSession", "getSeq", "getSeq"]);
});

test("a client that has had a session continues without one if sessions are turned off", async () => {
  const { world, take, methods } = refusedClient(TURNED_OFF, undefined, 1_000);
  await take();
  await world.run(IDLE_MS);
  expect(await take()).toMatchObject({ count: 1 });
  expect(methods.slice(-2)).toEqual(["openSession", "getSeq"]);
});

test("an overload fails all calls that wait for a session, and is not remembered", async () => {
  const overload = createStatus(Status.RESOURCE_EXHAUSTED, "overloaded: the disk is nearly full");
  const { takeMany, methods } = refusedClient(overload, 100);
  expect(await takeMany(3)).toEqual(Array(3).fill("TSO_OVERLOADED"));
  expect(await takeMany(1)).toEqual(["granted"]);
  expect(methods).toEqual(["openSession", "openSession", "claimSeq"]);
});

test.each([
  ["a failed write", createStatus(Status.INTERNAL, "storage (the outcome is unknown)")],
  ["a shutdown", createStatus(Status.UNAVAILABLE, "closed")],
  ["a takeover", createStatus(Status.FAILED_PRECONDITION, "not leader")],
  ["a proxy's timeout", createStatus(Status.DEADLINE_EXCEEDED)],
])("a new client outlasts %s, and gets a session", async (_, reply) => {
  const { takeMany, methods } = refusedClient(reply, 3_000);
  expect(await takeMany(1)).toEqual(["granted"]);
  expect(methods).not.toContain("getSeq");
});

test("calls use a session as soon as the cluster can activate its format", async () => {
  const details = "the first claim needs every member, and these cannot be reached: node 3";
  const { takeMany, methods } = refusedClient(createStatus(Status.UNIMPLEMENTED, details), 100);
  expect([...(await takeMany(2)), ...(await takeMany(1))]).toEqual(Array(3).fill("granted"));
  expect(methods).toEqual(["openSession", "getSeq", "getSeq", "openSession", "claimSeq"]);
});

describe.each([
  ["a full session table", createStatus(Status.RESOURCE_EXHAUSTED, "there are 1 sessions")],
  ["a driver's exception", createStatus(Status.INTERNAL, "internal error: no connection")],
  ["a proxy's rate limit", createStatus(Status.RESOURCE_EXHAUSTED)],
  ["a proxy's failure", createStatus(Status.UNKNOWN)],
])("the ambiguous status of %s", (_, reply) => {
  test("does not cost a new client its session if it ends within a second", async () => {
    const { takeMany, methods } = refusedClient(reply, 900);
    expect(await takeMany(1)).toEqual(["granted"]);
    expect(methods).not.toContain("getSeq");
  });

  test.each([10_000, 400])("lets a call of %d ms succeed if it persists", async (deadlineMs) => {
    const { world, takeMany, methods } = refusedClient(reply);
    world.at(1_600, () => expect(methods.at(-1)).toBe("getSeq"));
    expect(await takeMany(1, deadlineMs)).toEqual(["granted"]);
    await world.run(20_000);
    methods.length = 0;
    await takeMany(1);
    expect(methods, "only the first call waits").toEqual(["openSession", "getSeq"]);
  });

  test("never makes a client that has had a session continue without one", async () => {
    const { world, take, takeMany, methods } = refusedClient(reply, IDLE_MS + 5_000, 1_000);
    await take();
    await world.run(IDLE_MS);
    expect(await takeMany(1, 3_000)).toEqual(["TSO_DEADLINE"]);
    expect(await takeMany(1)).toEqual(["granted"]);
    expect(methods).not.toContain("getSeq");
  });
});

test.each([0, 1, 2, 3, 4, 5])(
  "close() %d microtasks after a lost answer reports an unknown outcome",
  async (microtasks) => {
    const { world, client, take } = watchedClient();
    await take();
    world.transport.send = (_endpoint, _method, _request, done) =>
      world.at(world.now + 1, async () => {
        done(LOST as never);
        for (let waited = 0; waited < microtasks; waited++) await undefined;
        void client.close();
      });
    expect(await take()).toMatchObject({ code: "TSO_OUTCOME_UNKNOWN", claim: expect.any(String) });
  },
);

test("calls without an answer do not keep a session from being replaced after an hour", async () => {
  const { world, take, methods } = watchedClient();
  await take();
  await world.run(50 * 60_000);
  world.lead(undefined);
  const failing = take();
  await world.run(world.now + 15_000);
  expect(await failing).toMatchObject({ outcome: "not-applied" });
  await world.run(70 * 60_000);
  world.lead("a:1");
  await take();
  expect(methods.filter((method) => method === "openSession")).toHaveLength(2);
});

test("two processes resumed from one snapshot get different numbers", async () => {
  // the same session id and the same random numbers
  const { world, take } = watchedClient((method) =>
    method === "openSession"
      ? { type: "answer", value: { id: 1n, epoch: { hi: 0n, lo: 1n } } }
      : undefined,
  );
  const { start } = await take();
  const twin = OracleClient.inWorld(["a:1"], {}, world).getSeq("invoices");
  await world.run(world.now + 1_000);
  expect(await twin).toMatchObject({ start: start + 1n });
});

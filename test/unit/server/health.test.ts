/** `grpc.health.v1` on connections without sockets, over virtual time. */
import { expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { ServerStream } from "../../../src/lib/grpc/core/service.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { readinessOf } from "../../../src/server/findings/readiness.ts";
import { HealthStates, WATCHERS_MAX } from "../../../src/server/rpc/health.ts";
import { healthMethods } from "../../../src/server/rpc/health-service.ts";
import { nodeHealth } from "../../../src/server/rpc/readiness.ts";
import { Measures, metered } from "../../../src/server/shared/measures.ts";
import { ManualTimers, startServing } from "../../support/oracle/serving.ts";
import { prefixed, ServerUnderTest, type StreamOutput } from "../../support/wire/grpc-wire.ts";
import { frame, settings, uint32Bytes } from "../../support/wire/http2-wire.ts";
import { field } from "../../support/wire/raw-client.ts";

const TSO = "tsoracle.v1.TsoService";
const LEADER = "tsoracle.leader";
const HEAD = [":status: 200", "content-type: application/grpc"];
const SERVING = "data 00000000020801";
const NOT_SERVING = "data 00000000020802";
const SERVICE_UNKNOWN = "data 00000000020803";

function start(options: { readonly streamingMax?: number } = {}) {
  const node = { isReady: true, isServing: false };
  const timers = new ManualTimers();
  const states = new HealthStates(() => node, timers);
  const measures = new Measures();
  const served = new ServerUnderTest(metered(healthMethods(states), measures), options);
  return {
    node,
    timers,
    states,
    measures,
    served,
    call: (method: string, service: string | Uint8Array): StreamOutput =>
      served.call(
        { ":path": `/grpc.health.v1.Health/${method}` },
        prefixed(typeof service === "string" ? field(1, service) : service),
      ),
    /** What is said since the last time to the call that was made first, second, ... */
    said: (...calls: readonly number[]): readonly StreamOutput[] => {
      const frames = served.send();
      return calls.map((call) => served.said(frames, 2 * call - 1));
    },
  };
}

test("Check: the node runs, a follower is ready, and only the leader leads", () => {
  const { node, states, call } = start();
  const check = () =>
    ["", TSO, "tsoracle.node.v1.NodeService", LEADER].map((name) => call("Check", name)[2]);
  expect(check()).toEqual([SERVING, SERVING, SERVING, NOT_SERVING]);
  node.isServing = true;
  expect(check()).toEqual([SERVING, SERVING, SERVING, SERVING]);
  Object.assign(node, { isServing: false, isReady: false });
  expect(check()).toEqual([SERVING, NOT_SERVING, SERVING, NOT_SERVING]);
  node.isReady = true;
  states.end();
  expect(check()).toEqual([NOT_SERVING, NOT_SERVING, NOT_SERVING, NOT_SERVING]);
});

test("Check rejects unknown and malformed service names", () => {
  const { call } = start();
  const refused = (code: Status) => [...HEAD, `grpc-status: ${code}`, expect.any(String), "end"];
  for (const name of ["tsoracle.v1", "constructor", "__proto__", "x".repeat(9_000)]) {
    expect(call("Check", name)).toEqual(refused(Status.NOT_FOUND));
  }
  expect(call("Check", field(1, Uint8Array.of(0xff)))).toContain(
    "grpc-message: invalid service name",
  );
  expect(call("Check", Uint8Array.of(0x0a, 5))).toEqual(refused(Status.INVALID_ARGUMENT));
  expect(call("Watch", Uint8Array.of(0x0a, 5))).toEqual([
    ...HEAD,
    `grpc-status: ${Status.INVALID_ARGUMENT}`,
    expect.any(String),
    "end",
  ]);
});

test("Watch sends the current state of a known service, and then each change", () => {
  const { node, states, call, said } = start();
  expect([TSO, LEADER, "other"].map((name) => call("Watch", name))).toEqual([
    [...HEAD, SERVING],
    [...HEAD, NOT_SERVING],
    [...HEAD, SERVICE_UNKNOWN],
  ]);
  node.isServing = true;
  states.compare();
  states.compare();
  expect(said(1, 2, 3)).toEqual([[], [SERVING], []]);
  Object.assign(node, { isServing: false, isReady: false });
  states.compare();
  expect(said(1, 2, 3)).toEqual([[NOT_SERVING], [NOT_SERVING], []]);
});

test("a state that changes without an event is noticed within a second, while a client watches", async () => {
  const { node, timers, served, call, said } = start();
  call("Watch", TSO);
  node.isReady = false; // as a write that takes too long
  await timers.pass(1_000);
  expect(said(1)).toEqual([[NOT_SERVING]]);
  expect(timers.count).toBe(1);
  served.send(frame(3, 0, 1, uint32Bytes(8))); // RST_STREAM with CANCEL
  expect(timers.count).toBe(0);
});

test("a client that does not read misses states, but not the newest one", () => {
  const { node, states, served, call, said } = start();
  served.send(settings([4, 0])); // no stream may send DATA
  expect(call("Watch", TSO)).toEqual(HEAD);
  for (let changes = 0; changes < 101; changes++) {
    node.isReady = !node.isReady;
    states.compare();
  }
  expect(served.server.http.waiting).toBe(7);
  const read = served.send(frame(8, 0, 1, uint32Bytes(100)));
  expect(served.said(read, 1)).toEqual([SERVING, NOT_SERVING]);
  expect(said(1)).toEqual([[]]);
});

test("closing sends NOT_SERVING and ends every call, including new ones", () => {
  const { states, call, said } = start();
  const ended = [
    `grpc-status: ${Status.UNAVAILABLE}`,
    "grpc-message: the server is shutting down",
    "end",
  ];
  call("Watch", "");
  call("Watch", LEADER);
  call("Watch", "other");
  states.close();
  expect(said(1, 2, 3)).toEqual([[NOT_SERVING, ...ended], ended, ended]);
  expect(call("Watch", "")).toEqual([...HEAD, NOT_SERVING, ...ended]);
  expect(call("Check", "")).toContain(NOT_SERVING);
});

test("watchers are limited in number, and are notified over several turns", () => {
  const node = { isReady: true, isServing: false };
  const turns: (() => void)[] = [];
  const timers = Object.assign(new ManualTimers(), { soon: (run: () => void) => turns.push(run) });
  const states = new HealthStates(() => node, timers);
  const heard = { messages: 0, ends: [] as string[] };
  const stream: ServerStream = {
    headers: [],
    send: () => {
      heard.messages += 1;
      return true;
    },
    end: (_, details) => void heard.ends.push(details),
    pause: () => undefined,
    resume: () => undefined,
  };
  for (let count = 0; count < WATCHERS_MAX; count++) states.watch(TSO, stream);
  expect(heard).toEqual({ messages: WATCHERS_MAX, ends: [] });
  states.watch(TSO, stream);
  expect(heard).toEqual({
    messages: WATCHERS_MAX,
    ends: [`overloaded: ${WATCHERS_MAX} calls of Watch are open`],
  });

  heard.messages = 0;
  node.isReady = false;
  states.compare();
  expect(heard.messages).toBe(200);
  node.isReady = true; // the others need not be told
  states.compare();
  for (const run of turns) run();
  expect(heard.messages).toBe(400);
  node.isReady = false;
  states.compare();
  for (const run of turns) run();
  expect(heard.messages).toBe(400 + WATCHERS_MAX);
});

test("calls are counted once, by the status that ended them", () => {
  const { states, measures, served, call } = start();
  call("Check", "");
  call("Check", "other");
  call("Watch", "");
  call("Watch", "");
  expect(measures.calls).toHaveLength(2);
  served.send(frame(3, 0, 5, uint32Bytes(8))); // RST_STREAM with CANCEL
  states.close();
  expect(measures.calls).toEqual([
    { method: "Check", status: "OK", count: 1 },
    { method: "Check", status: "NOT_FOUND", count: 1 },
    { method: "Watch", status: "CANCELLED", count: 1 },
    { method: "Watch", status: "UNAVAILABLE", count: 1 },
  ]);
});

test("a connection has a limited number of streaming calls", () => {
  const { served, call } = start({ streamingMax: 2 });
  call("Watch", "");
  call("Watch", "");
  const refused = call("Watch", "");
  expect(refused).toContain(`grpc-status: ${Status.RESOURCE_EXHAUSTED}`);
  expect(call("Check", "")).toContain(SERVING);
  served.send(frame(3, 0, 1, uint32Bytes(8)));
  expect(call("Watch", "")).toEqual([...HEAD, SERVING]);
});

test.each([
  ["serves", { serving: true }, true, "this node is serving"],
  ["knows the leader", { leaderEndpoint: "b:1" }, true, "the leader is at b:1"],
  [
    "knows that another node leads",
    { role: "follower", epoch: epoch(3n) },
    true,
    "another node is the leader",
  ],
  ["knows nothing", {}, false, "no leader is known"],
  ["takes over", { role: "leader" }, false, "this node is taking over"],
  ["has written for 10 s", { serving: true, oldestCommitMs: 10_000 }, true, "this node is serving"],
  [
    "has written for longer",
    { serving: true, oldestCommitMs: 12_900 },
    false,
    "a write has been in progress for 12 s; the limit is 10 s",
  ],
] as const)("a node that %s", (_, readings, isReady, reason) => {
  const none = {
    serving: false,
    role: "unknown",
    oldestCommitMs: 0,
    epoch: undefined,
    leaderEndpoint: undefined,
    disk: undefined,
    log: undefined,
  } as const;
  expect(readinessOf({ ...none, ...readings })).toEqual({ isReady, reason });
});

test("a node whose host cannot tell its log's status is not ready, and continues", async () => {
  const logStatus = () => {
    throw new Error("no status");
  };
  const { serving, log } = await startServing({ logStatus });
  expect(nodeHealth(serving)).toEqual({ isReady: false, isServing: true });
  expect(log.at(-1)).toMatchObject({
    level: "error",
    message: "internal error while handling a request",
  });
});

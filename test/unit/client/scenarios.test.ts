import { getEventListeners } from "node:events";
import { status } from "@grpc/grpc-js";
import { expect, test } from "vitest";
import type { ClientMetrics, ClientOptions } from "../../../src/client/index.ts";
import { OracleClient } from "../../../src/client/oracle-client.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import {
  type Behaviour,
  type Conduct,
  type Reachable,
  ScriptedWorld,
} from "../../support/client/client-world.ts";

const NODES = ["a:1", "b:1", "c:1"];
const withConduct = (what: Conduct, more: Partial<Behaviour> = {}): Behaviour => ({
  workMs: 1,
  replyMs: 1,
  hint: "right",
  what,
  ...more,
});
const honest = withConduct({ type: "honest" });
const silent = withConduct({ type: "silent", done: true });

function createWorld(
  options: {
    readonly script?: readonly Behaviour[];
    readonly client?: ClientOptions;
    readonly leader?: string | undefined;
    readonly nodes?: readonly string[];
    readonly random?: () => number;
  } = {},
) {
  const nodes = options.nodes ?? NODES;
  const world = new ScriptedWorld({
    nodes,
    script: options.script ?? [],
    random: options.random ?? (() => 0.5),
  });
  if (!("leader" in options)) world.lead("a:1");
  else if (options.leader !== undefined) world.lead(options.leader);
  const client = OracleClient.inWorld(
    nodes.filter((node) => node !== "d:1"),
    options.client ?? {},
    world,
  );
  const counts: number[] = [];
  world.onTimestamps = (count) => counts.push(count);
  return { world, client, counts };
}

/** Records the value or the error of a promise. */
function watched<T>(promise: Promise<T>, world: ScriptedWorld) {
  const state: { result?: T; error?: unknown; at?: number } = {};
  promise.then(
    (result) => Object.assign(state, { result, at: world.now }),
    (error: unknown) => Object.assign(state, { error, at: world.now }),
  );
  return state;
}

test("calls of one turn share a request, and calls made while it is in flight share the next one", async () => {
  const { world, client, counts } = createWorld({ nodes: ["a:1"] });
  const calls = [client.getTs(), client.getTs(), client.getTsRange(3)].map((each) =>
    watched<unknown>(each, world),
  );
  await world.run(0);
  // there is no connection yet
  calls.push(watched(client.getTs(), world), watched(client.getTs(), world));
  await world.run(2);
  calls.push(watched(client.getTs(), world)); // the first request is in flight
  await world.run(100);
  expect(counts).toEqual([7, 1]);
  for (const { error, result } of calls) {
    expect({ error, result }).toEqual({ error: undefined, result: expect.anything() });
  }
});

test("a request that was never sent, because its connection was refused, has a known outcome", async () => {
  const { world, client } = createWorld({ nodes: ["a:1"], script: [{ ...honest, workMs: 50 }] });
  world.reach("a:1", "refused");
  const call = watched(client.getSeq("key", 1, { deadlineMs: 30 }), world);
  await world.run(1_000);
  expect(call.error).toMatchObject({ code: "TSO_DEADLINE", outcome: "not-applied" });
});

test("a caller that calls again after its answer, even a few microtasks later, joins the next request of all others", async () => {
  const { world, client, counts } = createWorld({ nodes: ["a:1"] });
  await connectFirst(client, world);
  const caller = async (steps: number): Promise<void> => {
    for (let round = 0; round < 3; round++) {
      await client.getTs();
      for (let step = 0; step < steps; step++) await undefined;
    }
  };
  const all = Promise.all([0, 1, 5, 10].map(caller));
  await world.run(200);
  await all;
  expect(counts.slice(1)).toEqual([4, 4, 4]);
});

test("timestamps for more than one grant take several requests, and each caller gets a whole block", async () => {
  const { world, client, counts } = createWorld({ nodes: ["a:1"] });
  const blocks = [200_000, 100_000, 262_144, 1].map((count) =>
    watched(client.getTsRange(count), world),
  );
  await world.run(500);
  expect(counts).toEqual([200_000, 100_000, 262_144, 1]);
  expect(blocks.map(({ result }) => result?.count)).toEqual([200_000, 100_000, 262_144, 1]);
});

test("callers beyond queueMax are refused immediately, and the others are served", async () => {
  const { world, client } = createWorld({ client: { queueMax: 3 } });
  const waiting = [client.getTs(), client.getTs(), client.getTs()].map((each) =>
    watched(each, world),
  );
  await expect(client.getTs()).rejects.toThrow(
    "TSO_OVERLOADED: too many callers are waiting for timestamps (queueMax 3); reduce concurrency or raise queueMax",
  );
  await world.run(100);
  expect(waiting.map(({ error }) => error)).toEqual([undefined, undefined, undefined]);
  const after = watched(client.getTs(), world);
  await world.run(200);
  expect(after.result, "there is room again").toBeDefined();
});

test("callers that give up make room immediately, however many there are", async () => {
  const { world, client } = createWorld({ client: { queueMax: 2 }, script: [silent] });
  for (let i = 0; i < 3_000; i++) {
    const controller = new AbortController();
    const call = client.getTs({ signal: controller.signal });
    controller.abort("enough");
    await expect(call).rejects.toBe("enough");
  }
  await world.run(10);
});

test("calls beyond callsMax are refused immediately, and the others are served", async () => {
  const { world, client } = createWorld({ client: { callsMax: 2 } });
  const calls = [client.getSeq("x"), client.getSafeFrontier()].map((each) =>
    watched<unknown>(each, world),
  );
  await expect(client.getSeq("y")).rejects.toThrow(
    "TSO_OVERLOADED: too many calls are in flight (callsMax 2); reduce concurrency or raise callsMax",
  );
  await world.run(100);
  expect(calls.map(({ error }) => error)).toEqual([undefined, undefined]);
  const after = watched(client.getSeq("y"), world);
  await world.run(200);
  expect(after.result).toBeDefined();
});

test("10,000 callers of a server that is slow, then silent, then healthy: each gets an answer or an error in time, and the queue stays bounded", async () => {
  const slow = withConduct({ type: "honest" }, { workMs: 1_500 });
  const { world, client } = createWorld({
    nodes: ["a:1"],
    client: { queueMax: 4_000, deadlineMs: 5_000 },
    script: [
      slow,
      slow,
      silent,
      silent,
      silent,
      silent,
      slow,
      ...Array<Behaviour>(200).fill(honest),
    ],
  });
  const ends = {
    answers: 0,
    late: 0,
    codes: new Map<string, number>(),
    perCaller: new Set<number>(),
  };
  let isOver = false;
  let nextRound: Promise<void>;
  const round = (): void => {
    nextRound = new Promise((resolve) => {
      world.at(world.now + 400, () => {
        resolve();
        if (!isOver) round();
      });
    });
  };
  round();
  const caller = async (number: number): Promise<void> => {
    while (!isOver) {
      const startedAt = world.now;
      try {
        await client.getTs();
        ends.answers += 1;
        ends.perCaller.add(number);
      } catch (error) {
        const code = error instanceof OracleError ? error.code : String(error);
        ends.codes.set(code, (ends.codes.get(code) ?? 0) + 1);
      }
      if (world.now - startedAt > 5_250) ends.late += 1;
      await nextRound;
    }
  };
  const all = Promise.all(Array.from({ length: 10_000 }, (_, number) => caller(number)));
  await world.run(20_000);
  isOver = true;
  await world.run(40_000);
  await all;
  expect(ends.late).toBe(0);
  expect([...ends.codes.keys()].toSorted()).toEqual(["TSO_DEADLINE", "TSO_OVERLOADED"]);
  expect(ends.perCaller.size, "everyone was served in the end").toBe(10_000);
  expect(world.violations).toEqual([]);
});

test("calls wait for the end of an election", async () => {
  const { world, client } = createWorld({ leader: undefined });
  const calls = [
    client.getTs(),
    client.getSeq("x"),
    client.getSafeFrontier(),
    client.acquireLease("h", { holderEpoch: 0n }),
  ].map((each) => watched<unknown>(each, world));
  world.at(7_000, () => world.lead("b:1"));
  await world.run(8_000);
  expect(calls.map(({ error }) => error)).toEqual([undefined, undefined, undefined, undefined]);
  for (const { at } of calls) expect(at).toBeGreaterThan(7_000);
});

test.each([
  [
    "no leader",
    (world: ScriptedWorld) => world.lead(undefined),
    /TSO_NO_LEADER: no leader within \d+ ms/,
  ],
  [
    "no node",
    (world: ScriptedWorld) => reachAll(world, "refused"),
    /TSO_DEADLINE: no answer within \d+ ms; [abc]:1: scripted/,
  ],
  [
    "no word",
    (world: ScriptedWorld) => reachAll(world, "silent"),
    /TSO_DEADLINE: no answer within \d+ ms/,
  ],
] as const)(
  "with %s until the deadline, the error names that cause",
  async (_, injectFault, message) => {
    const { world, client } = createWorld();
    injectFault(world);
    const calls = [
      client.getTs({ deadlineMs: 700 }),
      client.getSeq("x", 1, { deadlineMs: 700 }),
    ].map((each) => watched<unknown>(each, world));
    await world.run(2_000);
    for (const { error, at } of calls) {
      expect(String(error)).toMatch(message);
      expect(error).toMatchObject({ outcome: "not-applied" });
      expect(at).toBeLessThanOrEqual(950);
    }
  },
);

test("a leader is given up after three requests in a row that were abandoned, but not after fewer, or with an answer between them", async () => {
  const { world, client } = createWorld({ nodes: ["a:1"], script: [silent] });
  await connectFirst(client, world, honest);
  const impatient = async (): Promise<boolean> => {
    const call = watched(client.getTs({ deadlineMs: 30 }), world);
    await world.run(world.now + 100);
    expect(call.error).toMatchObject({ code: "TSO_DEADLINE" });
    return client.cachedLeader !== undefined;
  };
  expect([await impatient(), await impatient()]).toEqual([true, true]);
  await connectFirst(client, world, honest);
  expect([await impatient(), await impatient(), await impatient()]).toEqual([true, true, false]);
});

test("calls of one turn can have different deadlines", async () => {
  const { world, client } = createWorld({ leader: undefined });
  const calls = [3_000, 100, 9_000, 700].map((deadlineMs) =>
    watched(client.getTs({ deadlineMs }), world),
  );
  await world.run(2_000);
  calls.push(watched(client.getTs({ deadlineMs: 500 }), world));
  world.at(4_000, () => world.lead("b:1"));
  await world.run(20_000);
  expect(calls.map(({ result }) => result !== undefined)).toEqual([
    false,
    false,
    true,
    false,
    false,
  ]);
  for (const [index, at] of [3_000, 100, 4_000, 700, 2_500].entries()) {
    expect(calls[index]?.at, `call ${index}`).toBeGreaterThanOrEqual(at - 1);
    expect(calls[index]?.at, `call ${index}`).toBeLessThanOrEqual(at + (index === 2 ? 600 : 50));
  }
});

test("a new call does not wait for the pause of calls that were given up", async () => {
  const { world, client } = createWorld({ leader: undefined, client: { backoffBaseMs: 50_000 } });
  const first = watched(client.getTs({ deadlineMs: 100 }), world);
  await world.run(500);
  expect(first.error).toMatchObject({ code: "TSO_NO_LEADER" });
  world.lead("c:1");
  const second = watched(client.getTs(), world);
  await world.run(600);
  expect(second.result, "the pause would have lasted 25 s").toBeDefined();
});

test("a leader that is known only from hints is found, even after a long time without a leader", async () => {
  const { world, client } = createWorld({
    nodes: [...NODES, "d:1"],
    leader: undefined,
    script: [withConduct({ type: "honest" }, { hint: "nowhere" })],
  });
  world.lead("a:1"); // there is an epoch for hints to name
  world.lead(undefined);
  const codes = new Set<unknown>();
  for (let at = 0; at < 60_000; at += 500) {
    world.at(
      at,
      () => void client.getTs().catch((error: unknown) => codes.add((error as OracleError).code)),
    );
  }
  await world.run(60_000);
  expect([...codes], "while there was none").toEqual(["TSO_NO_LEADER"]);
  world.heal();
  world.lead("d:1");
  const found = watched(client.getTs(), world);
  await world.run(75_000);
  expect(found.error).toBeUndefined();
  expect(client.cachedLeader).toMatchObject({ endpoint: "d:1" });
});

test("a sequence request is not sent after its deadline, and the error says that nothing happened", async () => {
  const { world, client } = createWorld({ nodes: ["a:1"] });
  const call = watched(client.getSeq("x", 1, { deadlineMs: 1 }), world); // connecting takes 1 ms
  await world.run(500);
  expect(call.error).toMatchObject({ outcome: "not-applied" });
  expect(world.blocks.size).toBe(0);
});

test("a sequence request is not sent again with too little time left for an answer", async () => {
  const { world, client } = createWorld({
    nodes: ["a:1"],
    script: [withConduct({ type: "unsent" }, { workMs: 850 })],
  });
  const call = watched(client.getSeq("x", 1, { deadlineMs: 1_000 }), world);
  await world.run(500_000);
  expect(call.error).toMatchObject({ code: "TSO_DEADLINE", outcome: "not-applied" });
  expect(call.at).toBeLessThan(1_000);
});

test("a sequence request waits for its answer until the deadline, and a read is sent again earlier", async () => {
  const { world, client } = createWorld({
    nodes: ["a:1"],
    script: [withConduct({ type: "honest" }, { workMs: 7_000 })],
  });
  const calls = [client.getSeq("x"), client.getTs()].map((each) => watched<unknown>(each, world));
  const asked: number[] = [];
  world.onTimestamps = () => asked.push(world.now);
  await world.run(20_000);
  expect(calls[0]?.result).toMatchObject({ key: "x" });
  expect(asked.length, "requests for timestamps").toBeGreaterThan(3);
});

test.each<readonly [string, Conduct]>([
  ["the connection broke", { type: "dropped", done: true }],
  ["its node was unavailable", { type: "status", code: status.UNAVAILABLE, done: true }],
  ["its node failed", { type: "status", code: status.INTERNAL, done: true }],
  ["it was no answer", { type: "wrong", done: true, how: "key" }],
])(
  "a sequence request whose answer was lost because %s is not sent again: its caller learns that the outcome is unknown",
  async (_, conduct) => {
    const { world, client } = createWorld({ nodes: ["a:1"], script: [withConduct(conduct)] });
    const calls = [client.getSeq("x", 3), client.getSeqBatch([{ key: "y", count: 3 }])].map(
      (each) => watched<unknown>(each, world),
    );
    await world.run(3);
    world.replaceScript([honest]);
    await world.run(20_000);
    for (const { error } of calls) expect(error).toMatchObject({ code: "TSO_OUTCOME_UNKNOWN" });
    expect([world.blocks.get("x")?.length, world.blocks.get("y")?.length]).toEqual([1, 1]);
  },
);

test("a sequence request follows the leader even with little time left", async () => {
  const { world, client } = createWorld();
  world.lead("c:1");
  const call = watched(client.getSeq("x", 1, { deadlineMs: 50 }), world);
  await world.run(500);
  expect(call.result).toMatchObject({ key: "x", count: 1 });
});

test("an aborted call rejects with the reason, but with an unknown outcome if the block may be used up", async () => {
  const { world, client } = createWorld({ script: [silent] });
  await connectFirst(client, world, honest);
  const reason = new Error("enough");
  const abortedAt = async (ms: number) => {
    const controller = new AbortController();
    world.at(world.now + ms, () => controller.abort(reason));
    const { signal } = controller;
    const calls = [
      client.getTs({ signal }),
      client.getSeq("x", 1, { signal }),
      client.renewLease(1n, { signal }),
      client.getSafeFrontier({ signal }),
    ];
    const states = calls.map((each) => watched<unknown>(each, world));
    await world.run(world.now + 2_500);
    return states.map(({ error }) => error);
  };
  const unknown = expect.objectContaining({ code: "TSO_OUTCOME_UNKNOWN", cause: reason });
  expect(await abortedAt(5), "after it was sent").toEqual([reason, unknown, unknown, reason]);
  reachAll(world, "silent");
  expect(await abortedAt(5), "while there was no connection").toEqual([
    reason,
    reason,
    reason,
    reason,
  ]);
  await expect(
    client.getSeq("x", 1, { signal: AbortSignal.abort(reason) }),
    "before it began",
  ).rejects.toBe(reason);
  await expect(client.getTs({ signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
});

test("a signal for many calls has one listener, and none after the calls", async () => {
  const { world, client } = createWorld();
  const { signal } = new AbortController();
  for (let i = 0; i < 100; i++) void client.getTs({ signal });
  for (let i = 0; i < 100; i++) void client.getSeq(`${i}`, 1, { signal });
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  await world.run(500);
  expect(getEventListeners(signal, "abort")).toHaveLength(0);
});

test("closing ends every call immediately, and says which outcomes are unknown", async () => {
  const { world, client } = createWorld({ script: [silent] });
  await connectFirst(client, world, honest);
  const calls = [
    client.getTs(),
    client.getSeq("x"),
    client.acquireLease("h", { holderEpoch: 0n }),
    client.getSafeFrontier(),
  ].map((each) => watched<unknown>(each, world));
  await world.run(world.now + 5);
  await client.close();
  await client.close();
  await world.run(world.now + 1);
  expect(calls.map(({ error }) => (error as OracleError).code)).toEqual([
    "TSO_CLOSED",
    "TSO_OUTCOME_UNKNOWN",
    "TSO_OUTCOME_UNKNOWN",
    "TSO_CLOSED",
  ]);
  for (const call of [
    client.getTs(),
    client.getSeq("x"),
    client.getSafeFrontier(),
    client.withLease("h", {}, () => 1),
  ]) {
    await expect(call).rejects.toMatchObject({ code: "TSO_CLOSED" });
  }
  expect(client.cachedLeader).toBeDefined();
  await world.run(world.now + 60_000);
  expect(
    client.cachedLeader,
    "forgotten in time, without a reader of leaderChanges",
  ).toBeUndefined();
});

test("leaderChanges yields each change of leader", async () => {
  const { world, client } = createWorld({ leader: "b:1" });
  const seen: unknown[] = [];
  const reading = (async () => {
    for await (const leader of client.leaderChanges()) {
      seen.push(leader === undefined ? undefined : `${leader.endpoint} ${leader.epoch}`);
    }
  })();
  await connectFirst(client, world);
  world.lead("c:1");
  await connectFirst(client, world);
  await client.close();
  await reading;
  expect(seen[0]).toBeUndefined();
  expect(seen).toContain("b:1 1");
  expect(seen.at(-1)).toBe("c:1 2");
});

test("an expired call does not discredit the node: other calls keep the same connection and the same leader", async () => {
  const { world, client } = createWorld({
    nodes: ["a:1"],
    script: [withConduct({ type: "honest" }, { workMs: 80 })],
  });
  let dropped = 0;
  const { connect, send } = world.transport;
  world.transport.send = (...args) => {
    const cancel = send(...args);
    return (connection) => {
      if (connection === "drop") dropped += 1;
      cancel(connection);
    };
  };
  world.transport.connect = (...args) => {
    const cancel = connect(...args);
    return (connection) => {
      if (connection === "drop") dropped += 1;
      cancel(connection);
    };
  };
  await connectFirst(client, world, honest);
  for (let i = 0; i < 20; i++) {
    const calls = [
      client.getSafeFrontier({ deadlineMs: 50 }),
      client.getSeq("x", 1, { deadlineMs: 50 }),
      client.getTs({ deadlineMs: 50 }),
    ];
    const patient = watched(client.getSafeFrontier(), world);
    for (const call of calls) call.catch(() => undefined);
    await world.run(world.now + 200);
    expect(patient.error).toBeUndefined();
    expect(client.cachedLeader).toBeDefined();
  }
  expect(dropped).toBe(0);
});

test("after a sequence request without an answer, the next one goes to another node", async () => {
  const { world, client } = createWorld({ leader: "b:1", random: () => 0 });
  await connectFirst(client, world);
  world.replaceScript([silent]);
  const first = watched(client.getSeq("x", 1, { deadlineMs: 3_000 }), world);
  await world.run(world.now + 4_000);
  expect(first.error).toMatchObject({ code: "TSO_OUTCOME_UNKNOWN" });
  world.replaceScript([]);
  world.lead("c:1");
  world.reach("b:1", "silent");
  const second = watched(client.getSeq("y"), world);
  await world.run(world.now + 100);
  expect(second.error).toBeUndefined();
  expect(second.result, "retried immediately on another node").toBeDefined();
});

test("renewing and releasing a lease is possible beyond callsMax", async () => {
  const { world, client } = createWorld({
    client: { callsMax: 1 },
    script: [withConduct({ type: "honest" }, { workMs: 500 })],
  });
  const calls = [client.getSeq("x"), client.renewLease(1n), client.releaseLease(1n)].map((each) =>
    watched<unknown>(each, world),
  );
  await expect(client.acquireLease("h")).rejects.toMatchObject({ code: "TSO_OVERLOADED" });
  await world.run(5_000);
  expect(calls.map(({ error }) => error)).toEqual([undefined, undefined, undefined]);
});

test("the pauses of a search without success grow, however short the deadlines are", async () => {
  const { world, client, counts } = createWorld({ leader: undefined, client: { deadlineMs: 1 } });
  const call = watched(client.getTs({ deadlineMs: 10_000 }), world);
  await world.run(11_000);
  expect(call.error).toMatchObject({ code: "TSO_NO_LEADER" });
  expect(counts.length, "requests").toBeLessThan(200);
});

test("the error names an answer of an earlier epoch", async () => {
  const { world, client } = createWorld({ nodes: ["a:1"] });
  world.lead("a:1"); // of epoch 2
  await connectFirst(client, world);
  world.forgetEpochs();
  world.lead("a:1");
  const calls = [
    client.getTs({ deadlineMs: 500 }),
    client.getSafeFrontier({ deadlineMs: 500 }),
  ].map((each) => watched<unknown>(each, world));
  await world.run(world.now + 1_000);
  for (const { error } of calls) {
    expect(String(error)).toMatch(
      /TSO_NO_LEADER.*responded in epoch 1, but this client has already seen epoch 2/,
    );
  }
});

test.each(["retry", "give up", "close"] as const)(
  "metrics may %s while they are called",
  async (what) => {
    const reason = new Error("enough");
    for (let at = 0; at < 40; at++) {
      let metricCalls = 0;
      let signals = new AbortController();
      const states: ReturnType<typeof watched<unknown>>[] = [];
      const act = (): void => {
        if (metricCalls++ !== at) return;
        if (what === "retry") {
          states.push(
            watched<unknown>(client.getTs(), world),
            watched<unknown>(client.getSafeFrontier(), world),
          );
        } else if (what === "give up") {
          signals.abort(reason);
        } else {
          void client.close();
        }
      };
      const metrics: ClientMetrics = { add: act, set: act, observe: act };
      const { world, client } = createWorld({
        client: { metrics },
        script: [
          withConduct({ type: "status", code: status.UNAVAILABLE, done: false }),
          honest,
          honest,
        ],
      });
      const { signal } = signals;
      const calls = [
        client.getTs({ signal }),
        client.getTs(),
        client.getSafeFrontier({ signal }),
        client.acquireLease("h", { signal, holderEpoch: 0n }),
        client.getSeq("x", 1, { signal }),
      ];
      const asked = calls.map((each) => watched<unknown>(each, world));
      await world.run(2_000);
      states.push(...asked);
      signals = new AbortController();
      await world.run(15_000);
      for (const { result, error } of states) {
        expect(result ?? error, `metric call ${at}`).toBeDefined();
      }
      const block = states.at(-1)?.error;
      if (!(block instanceof OracleError && block.outcome === "unknown")) {
        expect(world.blocks.size, `metric call ${at}`).toBe(block === undefined ? 1 : 0);
      }
      if (what === "retry") {
        expect(states.slice(0, -1).map(({ error }) => error)).toEqual(
          states.slice(0, -1).map(() => undefined),
        );
      }
      expect(world.violations).toEqual([]);
      expect(world.isQuiet).toBe(true);
    }
  },
);

test("a sequence request that a metrics callback aborts is not applied if its error says so", async () => {
  for (let at = 0; at < 5; at++) {
    const controller = new AbortController();
    let metricCalls = 0;
    const act = (): void => {
      if (metricCalls++ === at) controller.abort("enough");
    };
    const { world, client } = createWorld({
      nodes: ["a:1"],
      client: { metrics: { add: act, set: act, observe: act } },
    });
    const call = watched(client.getSeq("x", 1, { signal: controller.signal }), world);
    await world.run(2_000);
    if (call.error === "enough") expect(world.blocks.size, `metric call ${at}`).toBe(0);
    else expect(call.result ?? call.error).toBeDefined();
  }
});

test("metrics count redirects, retries, connections and the queue; an error in them is logged once and has no other effect", async () => {
  const recorded: string[] = [];
  const metrics: ClientMetrics = {
    add: (name, amount, labels) =>
      recorded.push(`${name}${labels === undefined ? "" : `{${labels.reason}}`} ${amount}`),
    set: (name, value) => recorded.push(`${name} ${value}`),
    observe: (name, seconds) => recorded.push(`${name} ${seconds >= 0}`),
  };
  const { world, client } = createWorld({ leader: "c:1", client: { metrics } });
  await connectFirst(client, world);
  expect(recorded).toEqual(
    expect.arrayContaining([
      "tsoracle_client_not_leader_total 1",
      "tsoracle_client_retries_total{not_leader} 1",
      "tsoracle_client_connect_duration_seconds true",
      "tsoracle_client_in_flight 1",
      "tsoracle_client_in_flight 0",
      "tsoracle_client_queue_depth 0",
      "tsoracle_client_timestamps_total 1",
    ]),
  );
  const errors: string[] = [];
  const logger = {
    debug: () => undefined,
    info: () => undefined,
    warn: () => undefined,
    error: (_: object, message: string) => errors.push(message),
  };
  const throws = (): never => {
    throw new Error("no disk");
  };
  const rejects = (): void => Promise.reject(new Error("no disk")) as unknown as void;
  for (const fails of [throws, rejects]) {
    const hurt = createWorld({
      leader: "c:1",
      client: { metrics: { add: fails, set: fails, observe: fails }, logger },
    });
    await connectFirst(hurt.client, hurt.world);
    expect(errors.splice(0)).toEqual([
      "a metrics callback threw an error; client metrics are now disabled",
    ]);
  }
  const mute = createWorld({
    leader: "c:1",
    client: {
      metrics: { add: throws, set: throws, observe: throws },
      logger: { ...logger, error: throws },
    },
  });
  await connectFirst(mute.client, mute.world);
});

test("a pivot is counted when another node is believed to lead, not when its epoch is learned", async () => {
  let pivots = 0;
  const metrics: ClientMetrics = {
    add: (name, amount) => {
      if (name === "tsoracle_client_leader_pivots_total") pivots += amount;
    },
    set: () => undefined,
    observe: () => undefined,
  };
  const { world, client } = createWorld({
    leader: "c:1",
    client: { metrics },
    script: [withConduct({ type: "honest" }, { hint: "no epoch" })],
  });
  const first = watched(client.getTs(), world);
  await world.run(100);
  expect(first.result).toBeDefined();
  expect(world.asked, "it was found by a hint").toEqual(new Set(["b:1", "c:1"]));
  expect(pivots).toBe(0);
  world.lead("a:1");
  const second = watched(client.getTs(), world);
  await world.run(200);
  expect(second.result).toBeDefined();
  expect(pivots).toBe(1);
});

test("the error names the refused value if the node does not", async () => {
  const { world, client } = createWorld({
    nodes: ["a:1"],
    script: [withConduct({ type: "status", code: status.INVALID_ARGUMENT, done: false })],
  });
  const keys = ["a", "b", "c", "d"].map((key) => ({ key, count: 70_000 }));
  const calls = [
    client.getSeq("é", 70_000),
    client.getSeqBatch(keys),
    client.acquireLease("h", { ttlMs: 1, holderEpoch: 0n }),
  ].map((each) => watched<unknown>(each, world));
  await world.run(100);
  expect(calls.map(({ error }) => (error as OracleError).detail)).toEqual([
    'a:1: scripted; requested 70000 of "é" (2 bytes)',
    'a:1: scripted; requested 4 keys: 70000 of "a" (1 bytes), 70000 of "b" (1 bytes), 70000 of "c" (1 bytes), ...',
    "a:1: scripted; requested ttlMs 1, holder of 1 bytes",
  ]);
});

test("after an inconclusive status, the client tries the next node", async () => {
  const { world, client } = createWorld({
    script: [withConduct({ type: "status", code: status.INTERNAL, done: false }), honest],
  });
  const call = watched(client.getTs(), world);
  await world.run(100);
  expect(call.result).toBeDefined();
});

test("if every node fails, the error reports that and names one of them", async () => {
  const { world, client } = createWorld({
    script: [withConduct({ type: "status", code: status.INTERNAL, done: false })],
  });
  const calls = [
    client.getTs(),
    client.getSafeFrontier(),
    client.acquireLease("h", { holderEpoch: 0n }),
  ].map((each) => watched<unknown>(each, world));
  await world.run(100);
  const [ts, frontier, lease] = calls.map(({ error }) => error);
  expect(String(ts)).toMatch(/^OracleError: TSO_SERVER_ERROR: [abc]:1: scripted \(INTERNAL\)$/);
  expect(String(frontier)).toMatch(/^OracleError: TSO_SERVER_ERROR: /);
  expect(lease, "which may have been granted").toMatchObject({ code: "TSO_OUTCOME_UNKNOWN" });
});

test.each([
  [
    "getTsRange of 0",
    (client: OracleClient) => client.getTsRange(0),
    "count 0 must be a whole number from 1 to 262144",
  ],
  [
    "getTsBatch of too many",
    (client: OracleClient) => client.getTsBatch(262_145),
    "count 262145 must be a whole number from 1 to 262144",
  ],
  [
    "a deadline of 0",
    (client: OracleClient) => client.getTs({ deadlineMs: 0 }),
    "deadlineMs 0 must be a whole number from 1 to 3600000",
  ],
  [
    "an empty key",
    (client: OracleClient) => client.getSeq(""),
    'key "" is 0 bytes long, but must be 1 to 1024',
  ],
  [
    "a long key",
    (client: OracleClient) => client.getSeq("é".repeat(513)),
    "is 1026 bytes long, but must be 1 to 1024",
  ],
  ["a lone surrogate", (client: OracleClient) => client.getSeq("\ud800"), "has a lone surrogate"],
  [
    "a count of a sequence",
    (client: OracleClient) => client.getSeq("a", 2 ** 32),
    "count 4294967296 must be a whole number from 1 to 4294967295",
  ],
  [
    "an empty batch",
    (client: OracleClient) => client.getSeqBatch([]),
    "the batch has 0 keys, but must have 1 to 1024",
  ],
  [
    "a key twice",
    (client: OracleClient) => client.getSeqBatch(["a", "b", "a"].map((key) => ({ key, count: 1 }))),
    'key "a" appears more than once in the batch',
  ],
  [
    "an empty holder",
    (client: OracleClient) => client.acquireLease(""),
    "holder is 0 bytes long, but must be 1 to 1024",
  ],
  [
    "a ttl of 0",
    (client: OracleClient) => client.acquireLease("h", { ttlMs: 0 }),
    "ttlMs 0 must be a whole number from 1 to",
  ],
  [
    "a holder epoch below 0",
    (client: OracleClient) => client.acquireLease("h", { holderEpoch: -1n }),
    "holderEpoch -1 must be a bigint from 0 to 2^64-1",
  ],
  [
    "a blank lease id",
    (client: OracleClient) => client.releaseLease("" as never),
    'lease id "" must be a bigint',
  ],
  [
    "a rounded lease id",
    (client: OracleClient) => client.renewLease((2 ** 53) as never),
    "lease id 9007199254740992 is a number that may have lost digits",
  ],
  [
    "a first value that is a string",
    (client: OracleClient) => client.initSeq("k", "10421" as never),
    'first "10421" must be a bigint',
  ],
  [
    "a lease id too large",
    (client: OracleClient) => client.renewLease(2n ** 64n),
    "lease id 18446744073709551616 must be a bigint from 0 to 2^64-1",
  ],
] as const)("%s is refused before anything is sent", async (_, ask, message) => {
  const { world, client } = createWorld();
  const error: unknown = await ask(client).then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  expect(error).toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
    message: expect.stringContaining(message),
  });
  expect(world.asked.size).toBe(0);
});

function reachAll(world: ScriptedWorld, reachable: Reachable): void {
  for (const node of NODES) world.reach(node, reachable);
}

/**
 * Connects first, so that later requests are sent immediately. `behaviour` replaces the script's.
 */
async function connectFirst(
  client: OracleClient,
  world: ScriptedWorld,
  behaviour?: Behaviour,
): Promise<void> {
  const before = behaviour === undefined ? undefined : world.replaceScript([behaviour]);
  const call = client.getTs();
  await world.run(world.now + 50);
  await call;
  if (before !== undefined) world.replaceScript(before);
}

test("hundreds of calls without a leader take turns to look for one, and all continue when one of them finds it", async () => {
  let refusals = 0;
  const metrics: ClientMetrics = {
    add: (name) => {
      if (name === "tsoracle_client_not_leader_total") refusals += 1;
    },
    set: () => undefined,
    observe: () => undefined,
  };
  const { world, client } = createWorld({
    leader: undefined,
    client: { metrics },
    random: () => 0.9,
  });
  const ask = (index: number): Promise<unknown> =>
    index % 3 === 0 ? client.getTs() : client.getSeq(`key ${index}`);
  const calls = Array.from({ length: 300 }, (_, index) => watched(ask(index), world));
  await world.run(1_000);
  const before = refusals;
  await world.run(6_000);
  const passes = (refusals - before) / NODES.length;
  expect(passes, "one every 10 ms").toBeGreaterThan(450);
  expect(passes, "and no more").toBeLessThan(550);
  world.lead("b:1");
  await world.run(7_000);
  for (const { at = Number.POSITIVE_INFINITY, error } of calls) {
    expect(error).toBeUndefined();
    expect(at - 6_000, "ms after it leads").toBeLessThan(100);
  }
});

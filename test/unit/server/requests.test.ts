/** Requests that the driver decides, sequences and leases, and the bound on how many may wait. */
import { describe, expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { UNRESTRICTED } from "../../../src/server/access/user.ts";
import { packed, START_MS } from "../../support/oracle/served.ts";
import {
  LEASE,
  NOT_LEADER,
  type ServingWorld,
  settle,
  startServing,
  takeTimestamp,
  value,
} from "../../support/oracle/serving.ts";

describe("sequences", () => {
  test("requests that arrive in one turn share one command, and each gets its own blocks", async () => {
    const world = await startServing();
    const { commits } = world.driver;
    const answers = await Promise.all(
      Array.from({ length: 300 }, (_, index) =>
        world.serving.getBlocks([{ key: `k${index % 3}`, count: 1 + (index % 2) }]),
      ),
    );
    expect(world.commandsOf("sequence")).toHaveLength(1);
    expect(world.driver.commits - commits).toBe(1);
    const next = new Map<string, bigint>();
    for (const [index, answer] of answers.entries()) {
      const key = `k${index % 3}`;
      const start = next.get(key) ?? 0n;
      expect(value(answer)).toEqual({ starts: [start], epoch: 1n });
      next.set(key, start + BigInt(1 + (index % 2)));
    }
    expect(world.serving.counters.sequenceValuesIssued).toBe(450);
  });

  test.each([
    { name: "a burst over several turns is one command", turns: [2, 3, 1], sizes: [6] },
    { name: "a single request does not wait for another turn", turns: [1, 2], sizes: [1, 2] },
    { name: "a turn without requests ends a burst", turns: [2, 0, 2], sizes: [2, 2] },
    { name: "a burst is cut off after 4 ms", turns: [2, 2, 2, 2, 2], turnMs: 2, sizes: [6, 4] },
  ])("$name", async ({ turns, turnMs = 0, sizes }) => {
    const world = await startServing();
    const answers: Promise<unknown>[] = [];
    for (const count of turns) {
      for (let call = 0; call < count; call++) {
        answers.push(world.serving.getBlocks([{ key: "k", count: 1 }]));
      }
      await new Promise((resolve) => setImmediate(resolve));
      await world.pass(turnMs);
    }
    await Promise.all(answers);
    expect(world.commandsOf("sequence").map(({ groups }) => groups.length)).toEqual(sizes);
  });

  test("a refused request does not affect the others of its command", async () => {
    const world = await startServing({ limits: { maxKeys: 1 } });
    const [a, b, c] = await Promise.all(
      ["a", "b", "a"].map((key) => world.serving.getBlocks([{ key, count: 1 }])),
    );
    expect([a?.ok, b?.ok, c?.ok]).toEqual([true, false, true]);
    expect(world.driver.view().sequence("a")?.next).toBe(2n);
  });

  test.each([
    ["stored", "lost" as const, 1n],
    ["not stored", new Error("no route"), 0n],
  ])(
    "a request with an unknown outcome is not submitted again: it counts once if it was %s",
    async (_, commit, next) => {
      const world = await startServing();
      world.driver.script(commit);
      expect(await world.serving.getBlocks([{ key: "k", count: 1 }])).toMatchObject({
        failure: { code: Status.UNAVAILABLE },
      });
      expect(world.commandsOf("sequence")).toHaveLength(1);
      expect(value(await world.serving.getBlocks([{ key: "k", count: 1 }])).starts).toEqual([next]);
    },
  );

  test("a command has a bound: 1024 requests, and 8192 blocks", async () => {
    const world = await startServing();
    await Promise.all(
      Array.from({ length: 2_000 }, () => world.serving.getBlocks([{ key: "k", count: 1 }])),
    );
    expect(world.commandsOf("sequence").map(({ groups }) => groups.length)).toEqual([1_024, 976]);
    const batch = Array.from({ length: 128 }, (_, index) => ({ key: `k${index}`, count: 1 }));
    await Promise.all(Array.from({ length: 100 }, () => world.serving.getBlocks(batch)));
    expect(world.commandsOf("sequence").map(({ groups }) => groups.length)).toEqual([
      1_024, 976, 64, 36,
    ]);
  });

  test("a command of the longest keys is short enough for a channel, which would refuse all requests in it", async () => {
    const world = await startServing();
    const batches = Array.from({ length: 64 }, (_, batch) =>
      Array.from({ length: 128 }, (_, index) => ({
        key: String.fromCharCode(0x4e00 + batch, 0x4e00 + index).padEnd(42, "\u4e00"),
        count: 0xffff,
      })),
    );
    for (const granted of await Promise.all(
      batches.map((batch) => world.serving.getBlocks(batch)),
    )) {
      expect(granted.ok).toBe(true);
    }
    const lengths = world
      .commandsOf("sequence")
      .map((command) => commandCodec.encode(command).length);
    expect(lengths).toHaveLength(2);
    expect(Math.max(...lengths)).toBeLessThanOrEqual(1024 * 1024);
  });

  test("a caller that gives up before the command is submitted takes no number", async () => {
    const world = await startServing();
    const told: string[] = [];
    const ask = (name: string, isAwaited: boolean): void =>
      world.serving.takeBlocks({
        user: UNRESTRICTED,
        group: [{ key: "k", count: 1 }],
        isAwaited,
        meter: world.serving.measures.meterOf("GetSeq"),
        granted: ([start]) => told.push(`${name} ${start}`),
        failed: ({ details }) => told.push(`${name} ${details}`),
      });
    ask("gone", false);
    await settle();
    expect(world.commandsOf("sequence")).toEqual([]);
    ask("first", true);
    ask("gone", false);
    ask("second", true);
    await settle();
    expect(told).toEqual([
      expect.stringMatching(/^gone /),
      expect.stringMatching(/^gone /),
      "first 0",
      "second 1",
    ]);
    expect(world.commandsOf("sequence").map(({ groups }) => groups.length)).toEqual([2]);
    expect(
      value(await world.serving.getBlocks([{ key: "k", count: 1 }])).starts,
      "what gave up is not counted as waiting",
    ).toEqual([2n]);
  });

  test("requests of two epochs never share a command", async () => {
    const world = await startServing();
    const first = world.serving.getBlocks([{ key: "k", count: 1 }]);
    // The next leadership begins before the turn ends, because nothing here waits for one.
    world.driver.lead();
    for (let passed = 0; passed < 100 && world.serving.state.type !== "not-serving"; passed++) {
      await undefined;
    }
    for (let passed = 0; passed < 100 && world.serving.state.type !== "serving"; passed++) {
      await undefined;
    }
    expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
    const second = world.serving.getBlocks([{ key: "k", count: 1 }]);
    expect(await first).toEqual(NOT_LEADER);
    expect(value(await second)).toEqual({ starts: [0n], epoch: 2n });
    expect(world.commandsOf("sequence").map((command) => command.epoch)).toEqual([1n, 2n]);
  });

  test("a request that the driver fences does not end the leadership: only a leadership event does", async () => {
    const world = await startServing();
    world.driver.answer = () => ({ type: "fenced", by: epoch(9n) });
    expect(await world.serving.getBlocks([{ key: "k", count: 1 }])).toEqual(NOT_LEADER);
    expect(world.serving.state).toEqual({ type: "serving", epoch: 1n });
    expect(world.serving.counters.notLeader).toBe(1);
  });
});

describe("the work that waits for the driver", () => {
  const overloaded = (details: string) => ({
    ok: false,
    failure: { code: Status.RESOURCE_EXHAUSTED, details },
  });

  test("has a bound across sequences, leases and timestamps, and requests are accepted again when the driver has answered", async () => {
    const world = await startServing({ pendingMax: 3 });
    const commit = Promise.withResolvers<"committed">();
    world.driver.script(commit.promise);
    const sequence = world.serving.getBlocks([{ key: "k", count: 1 }]);
    const lease = world.serving.acquireLease(LEASE);
    await settle();
    world.clock.now += 1_001;
    const timestamps = world.serving.getTs(1);
    await settle();
    const full = "3 requests wait for the log (limit 3)";
    const excess = world.serving.getBlocks([{ key: "k", count: 1 }]);
    expect(await Promise.race([excess, settle()])).toEqual(overloaded(`overloaded: ${full}`));
    expect(await world.serving.initSequence("i", 1n)).toEqual(overloaded(`overloaded: ${full}`));
    expect(await world.serving.acquireLease(LEASE)).toEqual(
      overloaded(`overloaded: persist leases: ${full}`),
    );
    expect(await world.serving.getTs(1)).toEqual(overloaded(`overloaded: ${full}`));
    commit.resolve("committed");
    expect([(await sequence).ok, (await lease).ok, (await timestamps).ok]).toEqual([
      true,
      true,
      true,
    ]);
    expect(value(await world.serving.getBlocks([{ key: "k", count: 1 }])).starts).toEqual([1n]);
  });

  test("includes requests that wait for a confirmation", async () => {
    const world = await startServing({ pendingMax: 2 });
    const confirmed = Promise.withResolvers<boolean>();
    world.driver.confirms = () => confirmed.promise;
    const waiting = [world.serving.getTs(1), world.serving.readView()];
    const full = "2 requests wait for the log (limit 2)";
    expect(await world.serving.getTs(1)).toEqual(overloaded(`overloaded: ${full}`));
    expect(await world.serving.readView()).toEqual(overloaded(`overloaded: ${full}`));
    expect(await world.serving.safePoint()).toBeUndefined();
    expect(await world.serving.frontier()).toBeUndefined();
    confirmed.resolve(true);
    expect((await Promise.all(waiting)).map(({ ok }) => ok)).toEqual([true, true]);
  });

  test("is no longer counted after it fails", async () => {
    const world = await startServing({ pendingMax: 1 });
    for (let tries = 0; tries < 3; tries++) {
      world.driver.script(new Error("no route"));
      expect(await world.serving.getBlocks([{ key: "k", count: 1 }])).toMatchObject({
        failure: { code: Status.UNAVAILABLE },
      });
    }
    expect((await world.serving.getBlocks([{ key: "k", count: 1 }])).ok).toBe(true);
  });

  test("includes calls with claims, the first one too, until they are answered or fail", async () => {
    const world = await startServing({ pendingMax: 1 });
    const take = (name: string) =>
      world.serving.claims.take([{ type: "claim", blocks: [{ key: "k", count: 1 }], name }]);
    for (const name of ["the first", "a later one"]) {
      const commit = Promise.withResolvers<"committed">();
      world.driver.script(commit.promise);
      const waiting = take(name);
      await settle();
      expect(await take("one too many")).toEqual(
        overloaded("overloaded: 1 requests wait for the log (limit 1)"),
      );
      commit.resolve("committed");
      expect((await waiting).ok).toBe(true);
    }
    world.driver.script(new Error("no route"));
    expect(await take("lost")).toMatchObject({ failure: { code: Status.UNAVAILABLE } });
    expect((await take("lost")).ok).toBe(true);
  });

  test("a request that the rules refuse never waits", async () => {
    const world = await startServing({ pendingMax: 1 });
    const commit = Promise.withResolvers<"committed">();
    world.driver.script(commit.promise);
    void world.serving.getBlocks([{ key: "k", count: 1 }]);
    await settle();
    expect(await world.serving.getBlocks([{ key: "", count: 1 }])).toMatchObject({
      failure: { details: "invalid sequence key" },
    });
    expect(await world.serving.initSequence("", 1n)).toMatchObject({
      failure: { details: "invalid sequence key" },
    });
    expect((await world.serving.acquireLease({ ...LEASE, ttlMs: 1n })).ok).toBe(false);
  });
});

describe("a driver that rejects, though its contract says that it never does", () => {
  const rejecting = async (type: OracleCommand["type"]): Promise<ServingWorld> => {
    const world = await startServing();
    const { submit } = world.driver;
    world.driver.submit = (command) =>
      command.type === type ? Promise.reject(new Error("a bug of the driver's")) : submit(command);
    return world;
  };
  const unknown = (prefix: string) => ({
    ok: false,
    failure: {
      code: Status.INTERNAL,
      details: `${prefix}a bug of the driver's (the outcome is unknown)`,
    },
  });

  test("makes the outcome unknown, and every request gets an answer", async () => {
    const block = [{ key: "k", count: 1 }];
    const sequences = await rejecting("sequence");
    const answers = await Promise.all([
      sequences.serving.getBlocks(block),
      sequences.serving.getBlocks(block),
    ]);
    expect(answers).toEqual([unknown(""), unknown("")]);
    const leases = await rejecting("lease-acquire");
    expect(await leases.serving.acquireLease(LEASE)).toEqual(unknown("persist leases: "));
    const timestamps = await rejecting("advance");
    timestamps.clock.now += 1_001;
    expect(await timestamps.serving.getTs(1)).toEqual(unknown("persist: "));
  });

  test("has no effect if no request waits", async () => {
    const ahead = await rejecting("advance");
    ahead.clock.now += 700;
    await takeTimestamp(ahead);
    await settle();
    expect(ahead.serving.lastFault).toBe("persist: a bug of the driver's (the outcome is unknown)");
    const upkeep = await rejecting("expire");
    value(await upkeep.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    await upkeep.elapse(6_000);
    expect(upkeep.commandsOf("expire").length).toBeGreaterThan(1);
  });

  test("confirms nothing", async () => {
    const world = await startServing();
    world.driver.confirms = () => Promise.reject(new Error("a bug of the driver's"));
    expect(await world.serving.getTs(1)).toEqual(NOT_LEADER);
  });
});

describe("leases", () => {
  test("upkeep drops a lease when it has expired, and not before", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    await world.elapse(4_999);
    expect(world.driver.view().leaseCount).toBe(1);
    await world.elapse(1);
    expect(world.commandsOf("expire").at(-1)).toEqual({
      type: "expire",
      epoch: 1n,
      now: START_MS + 5_000,
    });
    expect(world.driver.view().leaseCount).toBe(0);
  });

  test("upkeep submits one command at a time, and another after a failure", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    const commit = Promise.withResolvers<Error>();
    world.driver.script(commit.promise);
    world.clock.now += 5_000;
    await world.pass(5_000);
    expect(world.commandsOf("expire")).toHaveLength(1);
    commit.resolve(new Error("no route"));
    await settle();
    expect(world.driver.view().leaseCount).toBe(1);
    await world.pass(1_000);
    expect(world.commandsOf("expire")).toHaveLength(2);
    expect(world.driver.view().leaseCount).toBe(0);
  });

  test("upkeep that is fenced ends the leadership", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    world.driver.answer = () => ({ type: "fenced", by: epoch(9n) });
    await world.elapse(6_000);
    expect(world.serving.state).toEqual({
      type: "not-serving",
      role: "follower",
      hint: { epoch: 9n },
    });
  });

  test("an expiry command in flight does not hold up the next leadership", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    const { submit } = world.driver;
    world.driver.submit = (command) =>
      command.type === "expire" && command.epoch === 1n
        ? new Promise(() => undefined)
        : submit(command);
    await world.elapse(6_000);
    expect(world.driver.view().leaseCount).toBe(1);
    world.driver.lead();
    await settle();
    await world.elapse(1_000);
    expect(world.driver.view().leaseCount).toBe(0);
  });

  test("upkeep submits nothing if this node does not serve", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n }));
    world.driver.follow();
    await settle();
    const before = world.commands.length;
    world.clock.now += 60_000;
    await world.pass(60_000);
    expect(world.commands).toHaveLength(before);
  });

  test("the frontier is the lowest bound of any lease or the window, and does not move when a commit fails", async () => {
    const world = await startServing();
    const frontier = async () => (await world.serving.frontier())?.physicalMs;
    expect(await frontier()).toBe(START_MS + 1_000);
    const first = value(await world.serving.acquireLease({ ...LEASE, ttlMs: 5_000n })).lease;
    const second = value(
      await world.serving.acquireLease({ ...LEASE, holder: new Uint8Array([2]), ttlMs: 9_000n }),
    ).lease;
    expect([first.bound, second.bound]).toEqual([START_MS + 5_000, START_MS + 9_000]);
    expect(await frontier()).toBe(START_MS + 5_000);
    world.driver.script(new Error("no route"));
    await world.serving.getBlocks([{ key: "k", count: 1 }]);
    expect(await frontier()).toBe(START_MS + 5_000);
    value(await world.serving.releaseLease(BigInt(first.id)));
    expect(await frontier()).toBe(START_MS + 9_000);
  });

  test("the safe point follows the clock of an idle leader, below everything that it grants later", async () => {
    const world = await startServing({ windowAheadMs: 1_000, failoverAdvanceMs: 10_000 });
    const safePoint = async () => (await world.serving.safePoint())?.physicalMs;
    expect(await safePoint()).toBe(START_MS - 1);
    world.clock.now += 500;
    expect(await safePoint()).toBe(START_MS + 499);
    world.clock.now -= 500;
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 500));
    world.clock.now += 1_000_000;
    expect(await safePoint()).toBe(START_MS + 10_000 - 1_000 - 1); // as far as the window allows
  });
});

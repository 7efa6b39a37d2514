/** The clock, the window, and the confirmation of leadership, on a clock that the test moves. */
import { describe, expect, test } from "vitest";
import { type Epoch, epoch } from "../../../src/lib/base/epoch.ts";
import type { Submitted } from "../../../src/oracle/driver.ts";
import { packed, START_MS } from "../../support/oracle/served.ts";
import {
  applied,
  DAY_MS,
  firstOf,
  hintOf,
  LEASE,
  NOT_LEADER,
  runServing,
  type ServingWorld,
  settle,
  startServing,
  takeTimestamp,
  value,
} from "../../support/oracle/serving.ts";

describe("the clock", () => {
  const AWAY_MS = 4_000 * DAY_MS;

  test("is accepted up to the limit beyond the durable high water, also at a take-over", async () => {
    const world = await startServing({
      maxClockJumpMs: 5_000,
      memory: { highWater: START_MS - 5_000 },
    });
    world.clock.now = START_MS + 1_000 + 5_000;
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 6_000));
  });

  test.each<[string, (world: ServingWorld) => Promise<unknown>]>([
    ["a request that needs a new window", ({ serving }) => serving.getTs(1)],
    ["an acquired lease", ({ serving }) => serving.acquireLease(LEASE)],
    ["a renewed lease", ({ serving }) => serving.renewLease(BigInt(START_MS + 10_000))],
    ["a released lease", ({ serving }) => serving.releaseLease(BigInt(START_MS + 10_000))],
    ["upkeep", ({ pass }) => pass(1_000).then(() => NOT_LEADER)],
  ])("a reading far ahead stops the server, and %s does not store it", async (_, ask) => {
    const world = await startServing();
    value(await world.serving.acquireLease(LEASE));
    const { highWater } = world.driver.view();
    world.clock.now = highWater + 3_650 * DAY_MS + 1;
    expect(await ask(world)).toEqual(NOT_LEADER);
    await settle();
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_LIMIT_REACHED" }),
    });
    expect(world.driver.view()).toMatchObject({ highWater, clock: START_MS, leaseCount: 1 });
    expect(
      world.commands.filter((command) => "now" in command && (command.now ?? 0) > START_MS),
    ).toEqual([]);
  });

  test("a single wrong reading is never recorded, even if the next one is right", async () => {
    const readings: number[] = [];
    const world = await startServing({ clock: () => readings.shift() ?? START_MS });
    readings.push(START_MS + AWAY_MS);
    await world.serving.getTs(1);
    await settle();
    expect(world.driver.view()).toMatchObject({ highWater: START_MS + 1_000, clock: START_MS });
  });

  test("a wrong reading during an extension is never recorded, even if the clock has since been corrected", async () => {
    const world = await startServing();
    const commit = Promise.withResolvers<"committed">();
    world.driver.script(commit.promise);
    world.clock.now = START_MS + 1_001;
    const first = world.serving.getTs(1);
    await settle();
    world.clock.now = START_MS + AWAY_MS;
    const second = world.serving.getTs(1);
    await settle();
    world.clock.now = START_MS + 1_002;
    commit.resolve("committed");
    await Promise.all([first, second]);
    expect(world.driver.view().highWater).toBeLessThan(START_MS + 10_000);
  });

  test("a jump is accepted once, also after a temporary failure, and the next is not", async () => {
    const world = runServing({ acceptClockJump: true, memory: { highWater: START_MS - AWAY_MS } });
    world.driver.script(new Error("no route"));
    await settle();
    await world.pass(25);
    expect(await takeTimestamp(world)).toBe(packed(START_MS));
    world.clock.now += AWAY_MS;
    world.driver.lead();
    await settle();
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_LIMIT_REACHED" }),
    });
  });

  test("a jump is not accepted without the option", async () => {
    const world = runServing({ memory: { highWater: START_MS - AWAY_MS } });
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_LIMIT_REACHED" }),
    });
  });

  test("a clock that goes back or stands still does no harm", async () => {
    const world = await startServing();
    const first = await takeTimestamp(world);
    world.clock.now -= AWAY_MS;
    expect(await takeTimestamp(world)).toBe(first + 1n);
    await world.pass(5_000);
    expect(world.commandsOf("advance")).toEqual([]);
  });

  test("a fraction of a millisecond is dropped", async () => {
    let now = START_MS + 0.9;
    const world = await startServing({ clock: () => now });
    expect(await takeTimestamp(world)).toBe(packed(START_MS));
    now += 5;
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 5));
    expect(world.driver.view()).toMatchObject({ clock: START_MS, highWater: START_MS + 1_000 });
  });

  test("a clock that fails ends the server", async () => {
    let now = START_MS;
    const world = await startServing({ clock: () => now });
    now = Number.NaN;
    await world.pass(1_000);
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_INVALID_OPTION" }),
    });
  });

  test("a clock that fails while the node begins to serve leaves it not serving", async () => {
    let readings = 0;
    const world = runServing({
      clock: () => {
        readings += 1;
        // Option validation, startup and the take-over each read the clock once.
        return readings > 3 ? Number.NaN : START_MS;
      },
    });
    const states: string[] = [];
    const read = (async () => {
      for await (const { type } of world.serving.states()) states.push(type);
    })();
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_INVALID_OPTION" }),
    });
    await read;
    expect(states).not.toContain("serving");
    expect(world.log.at(-1)?.fields).toMatchObject({ event: "server-failed" });
  });

  test("is read once for a request that the window covers", async () => {
    let readings = 0;
    const world = await startServing({
      clock: () => {
        readings += 1;
        return START_MS;
      },
    });
    const before = readings;
    await takeTimestamp(world);
    expect(readings - before).toBe(1);
  });
});

describe("the window", () => {
  test("a thousand requests that find it exhausted share one extension, and get consecutive timestamps", async () => {
    const world = await startServing();
    world.clock.now += 1_001;
    const answers = await Promise.all(Array.from({ length: 1_000 }, () => world.serving.getTs(3)));
    const firsts = answers.map((answer) => firstOf(value(answer))).sort((a, b) => Number(a - b));
    expect(firsts).toEqual(
      Array.from({ length: 1_000 }, (_, index) => packed(START_MS + 1_001, index * 3)),
    );
    // `now` is unchanged, because the wall clock jumped but no time has passed.
    expect(world.commandsOf("advance")).toEqual([
      { type: "advance", epoch: 1n, now: START_MS, atLeast: START_MS + 2_001 },
    ]);
    expect(world.serving.counters).toMatchObject({
      extensions: 1,
      waitedForExtension: 1_000,
      timestampsIssued: 3_000,
    });
  });

  test("in a minute of steady load no request waits for an extension, though each takes 200 ms", async () => {
    const world = await startServing({ windowAheadMs: 3_000 });
    const { submit } = world.driver;
    world.driver.submit = async (command) => {
      if (command.type === "advance") await world.later(200);
      return submit(command);
    };
    let last = 0n;
    for (let ms = 0; ms < 60_000; ms += 10) {
      const first = firstOf(value(await world.serving.getTs(1 + (ms % 100))));
      expect(first).toBeGreaterThan(last);
      last = first;
      world.clock.now += 10;
      await world.pass(10);
    }
    expect(world.serving.counters.waitedForExtension).toBe(0);
    expect(world.serving.counters.extensions).toBeGreaterThan(20);
    // The window is extended at most once per half window.
    expect(world.serving.counters.extensions).toBeLessThan(60);
  });

  test("the first request after hours of idleness does not wait", async () => {
    const world = await startServing();
    for (let minutes = 0; minutes < 120; minutes++) {
      world.clock.now += 60_000;
      await world.pass(60_000);
    }
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 120 * 60_000));
    expect(world.serving.counters.waitedForExtension).toBe(0);
  });

  test("is also extended early by requests, so that those that outpace the clock do not wait", async () => {
    const world = await startServing();
    for (let ms = 0; ms < 5_000; ms++) {
      expect(firstOf(value(await world.serving.getTs(262_144)))).toBe(packed(START_MS + ms));
    }
    expect(world.serving.counters.waitedForExtension).toBe(0);
  });

  test("a burst that spans several windows is fully granted, and its requests share the extensions", async () => {
    const world = await startServing({ windowAheadMs: 20, failoverAdvanceMs: 20 });
    const answers = await Promise.all(
      Array.from({ length: 100 }, () => world.serving.getTs(262_144)),
    );
    const firsts = answers.map((answer) => firstOf(value(answer))).sort((a, b) => Number(a - b));
    expect(firsts).toEqual(Array.from({ length: 100 }, (_, index) => packed(START_MS + index)));
    expect(world.commandsOf("advance").length).toBeLessThan(10);
  });

  test("is raised by leases, and so needs no extension below their bound", async () => {
    const world = await startServing();
    value(await world.serving.acquireLease(LEASE));
    await world.elapse(9_000);
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 9_000));
    value(await world.serving.renewLease(BigInt(START_MS + 10_000)));
    await world.elapse(9_000);
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 18_000));
    expect(world.commandsOf("advance")).toEqual([]);
  });

  /** Lets the test answer `advance` instead of the rules. */
  function holdAdvances(world: ServingWorld): PromiseWithResolvers<Submitted>[] {
    const held: PromiseWithResolvers<Submitted>[] = [];
    const { submit } = world.driver;
    world.driver.submit = (command) => {
      if (command.type !== "advance") return submit(command);
      const answer = Promise.withResolvers<Submitted>();
      held.push(answer);
      return answer.promise;
    };
    return held;
  }

  test.each<
    [string, (world: ServingWorld) => Epoch | undefined, (world: ServingWorld) => Epoch | undefined]
  >([
    ["ended", ({ driver }) => void driver.loseLeader() as undefined, ({ driver }) => driver.lead()],
    ["was followed by another", ({ driver }) => driver.lead(), () => undefined],
    [
      "was followed by another of the same epoch",
      ({ driver }) => void driver.loseLeader() as undefined,
      ({ driver }) => driver.lead(epoch(1n)),
    ],
  ])(
    "an extension that comes back after its leadership %s is ignored",
    async (_, before, after) => {
      const world = await startServing();
      const held = holdAdvances(world);
      world.clock.now += 1_001;
      const waiting = world.serving.getTs(1);
      await settle();
      before(world);
      await settle();
      held[0]?.resolve(applied({ type: "advanced", highWater: START_MS + 900_000 }));
      expect(await waiting).toEqual(NOT_LEADER);
      await settle();
      after(world);
      await settle();
      expect(world.serving.state.type).toBe("serving");
      // Only the ignored extension would cover this time.
      world.clock.now = START_MS + 500_000;
      void world.serving.getTs(1);
      await settle();
      expect(held).toHaveLength(2);
      expect(world.serving.counters).toMatchObject({ timestampsIssued: 0, extensionsIgnored: 1 });
    },
  );

  test("an extension of an earlier leadership does not hold up the next one", async () => {
    const world = await startServing();
    const held = holdAdvances(world);
    world.clock.now += 1_001;
    void world.serving.getTs(1);
    await settle();
    world.driver.lead();
    await settle();
    world.clock.now += 2_001;
    const next = world.serving.getTs(1);
    await settle();
    held[1]?.resolve(applied({ type: "advanced", highWater: START_MS + 900_000 }));
    expect(firstOf(value(await next))).toBe(packed(START_MS + 3_002));
  });

  test("an extension that fails is retried once, for all requests that waited for it", async () => {
    const world = await startServing();
    world.clock.now += 1_001;
    world.driver.script(new Error("no route"));
    const answers = await Promise.all(Array.from({ length: 10 }, () => world.serving.getTs(1)));
    expect(answers.map(({ ok }) => ok)).toEqual([false, ...Array.from({ length: 9 }, () => true)]);
    expect(world.commandsOf("advance")).toHaveLength(2);
  });

  test("an extension that is fenced ends the leadership for every request that waits", async () => {
    const world = await startServing();
    world.clock.now += 1_001;
    world.driver.answer = () => ({ type: "fenced", by: epoch(9n) });
    const answers = await Promise.all(Array.from({ length: 10 }, () => world.serving.getTs(1)));
    for (const answer of answers) expect(answer).toEqual(NOT_LEADER);
    expect(world.commandsOf("advance")).toHaveLength(1);
    expect(world.serving.state).toEqual({
      type: "not-serving",
      role: "follower",
      hint: { epoch: 9n },
    });
  });

  test("an extension that is fenced tells every waiting request the newer epoch", async () => {
    const world = await startServing();
    world.clock.now += 1_001;
    world.driver.answer = () => ({ type: "fenced", by: epoch(9n) });
    const answers = await Promise.all(Array.from({ length: 10 }, () => world.serving.getTs(1)));
    expect(answers.map(hintOf)).toEqual(answers.map(() => ({ epoch: 9n })));
  });

  test("a failed early extension is reported, and retried when it is needed", async () => {
    const world = await startServing();
    world.driver.script(new Error("no route"));
    world.clock.now += 700;
    await takeTimestamp(world);
    await settle();
    expect(world.serving.lastFault).toBe("persist: no route (the outcome is unknown)");
    expect(world.serving.state.type).toBe("serving");
    await takeTimestamp(world);
    await settle();
    expect(world.serving.counters.extensions).toBe(1);
  });
});

describe("confirmation", () => {
  /** Lets the test answer confirmations. */
  function holdConfirmations(world: ServingWorld): PromiseWithResolvers<boolean>[] {
    const held: PromiseWithResolvers<boolean>[] = [];
    world.driver.confirms = () => {
      const answer = Promise.withResolvers<boolean>();
      held.push(answer);
      return answer.promise;
    };
    return held;
  }

  test("begins after the request arrived, for its epoch, and nothing is granted before the answer", async () => {
    const world = await startServing();
    const before = await takeTimestamp(world);
    const asked: Epoch[] = [];
    const answer = Promise.withResolvers<boolean>();
    world.driver.confirms = (leadership) => {
      asked.push(leadership);
      return asked.length === 1 ? answer.promise : true;
    };
    await settle();
    expect(asked).toEqual([]);
    const slow = world.serving.getTs(1);
    await settle();
    expect(asked).toEqual([1n]);
    // The slow request has not taken a timestamp yet.
    expect(await takeTimestamp(world)).toBe(before + 1n);
    answer.resolve(true);
    expect(firstOf(value(await slow))).toBe(before + 2n);
  });

  test("is never one that began before the request", async () => {
    const world = await startServing();
    const held = holdConfirmations(world);
    const first = world.serving.getTs(1);
    await settle();
    const begun = held.length;
    const second = world.serving.getTs(1);
    await settle();
    expect(held.length).toBeGreaterThan(begun);
    for (const answer of held.slice(0, begun)) answer.resolve(true);
    expect((await first).ok).toBe(true);
    for (const answer of held.slice(begun)) answer.resolve(false);
    expect(await second).toEqual(NOT_LEADER);
  });

  test("is shared by the requests of one turn, and does not hold up later ones", async () => {
    const world = await startServing();
    const held = holdConfirmations(world);
    const first = [1, 2, 3].map((count) => world.serving.getTs(count));
    await settle();
    const second = world.serving.getTs(1);
    await settle();
    expect(held).toHaveLength(2);
    held[1]?.resolve(true);
    expect(firstOf(value(await second))).toBe(packed(START_MS));
    held[0]?.resolve(true);
    expect((await Promise.all(first)).map((answer) => firstOf(value(answer)))).toEqual(
      [1, 2, 4].map((logical) => packed(START_MS, logical)),
    );
  });

  test("answers not leader if it fails, and consumes no timestamp", async () => {
    const world = await startServing();
    const before = await takeTimestamp(world);
    world.driver.confirms = () => false;
    for (let asked = 0; asked < 10; asked++) {
      expect(await world.serving.getTs(100)).toEqual(NOT_LEADER);
    }
    world.driver.confirms = undefined;
    expect(await takeTimestamp(world)).toBe(before + 1n);
    expect(world.serving.counters).toMatchObject({ timestampsIssued: 2, notLeader: 10 });
  });

  test("counts as one round, and as a refusal for each of its requests if it fails", async () => {
    const { serving, driver } = await startServing();
    const { count } = serving.measures.confirmationRounds;
    await serving.getTs(1);
    driver.confirms = () => false;
    await Promise.all([serving.getTs(1), serving.getTs(1), serving.getTs(1)]);
    await serving.safePoint();
    expect(serving.measures).toMatchObject({
      confirmationRounds: { count: count + 3 },
      unconfirmedRequests: 4,
    });
  });

  test("is required for everything that is answered from memory", async () => {
    const world = await startServing();
    world.driver.confirms = () => false;
    expect(await world.serving.getTs(1)).toEqual(NOT_LEADER);
    expect(await world.serving.readView()).toEqual(NOT_LEADER);
    expect(await world.serving.safePoint()).toBeUndefined();
    expect(await world.serving.frontier()).toBeUndefined();
  });

  test.each<[string, (world: ServingWorld) => unknown]>([
    ["ended", (world) => world.driver.loseLeader()],
    ["was followed by another", (world) => world.driver.lead()],
    [
      "ended and began again with the same epoch",
      async (world) => {
        world.driver.loseLeader();
        await settle();
        world.driver.lead(epoch(1n));
      },
    ],
  ])(
    "is ignored if it returns after the leadership %s, even if it is positive",
    async (_, happens) => {
      const world = await startServing();
      const held = holdConfirmations(world);
      const answers = [world.serving.getTs(1), world.serving.readView()];
      const bounds = [world.serving.safePoint(), world.serving.frontier()];
      await settle();
      await happens(world);
      await settle();
      for (const answer of held) answer.resolve(true);
      expect(await Promise.all(answers)).toEqual([NOT_LEADER, NOT_LEADER]);
      expect(await Promise.all(bounds)).toEqual([undefined, undefined]);
    },
  );

  /**
   * Sends a request, and ends the leadership `apart` microtasks after the confirmation arrives. If
   * `apart` is not positive, the leadership ends first.
   */
  async function askAcross<T>(apart: number, ask: (world: ServingWorld) => Promise<T>): Promise<T> {
    const world = await startServing();
    const held = holdConfirmations(world);
    const answer = ask(world);
    await settle();
    const happenings = [() => world.driver.lead(), () => held[0]?.resolve(true)];
    if (apart > 0) happenings.reverse();
    for (const [index, happens] of happenings.entries()) {
      happens();
      for (let steps = 0; index === 0 && steps < Math.abs(apart); steps++) await undefined;
    }
    return answer;
  }
  const STEPS = Array.from({ length: 41 }, (_, index) => index - 20);

  test("if it races with the end of the leadership, any grant belongs to that leadership", async () => {
    const answers = await Promise.all(
      STEPS.map((apart) => askAcross(apart, ({ serving }) => serving.getTs(1))),
    );
    const granted = answers.filter(({ ok }) => ok).map((answer) => value(answer));
    for (const answer of granted) {
      expect(answer).toEqual({
        grant: { physicalMs: START_MS, logicalStart: 0, count: 1 },
        epoch: 1n,
      });
    }
    expect(granted.length).toBeGreaterThan(0);
    expect(granted.length).toBeLessThan(answers.length);
  });

  test("if it races with the end of the leadership, a safe point is consistent or absent", async () => {
    const answers = await Promise.all(
      STEPS.map((apart) => askAcross(apart, ({ serving }) => serving.safePoint())),
    );
    const told = answers.filter((answer) => answer !== undefined);
    for (const answer of told) expect(answer).toEqual({ physicalMs: START_MS - 1, epoch: 1n });
  });
});

test("a lease that waits for the high water when the leadership ends is answered with the new leader", async () => {
  const world = await startServing();
  await world.serving.acquireLease({ ...LEASE, holder: new Uint8Array([9]) });
  world.driver.loseLeader();
  world.clock.now += DAY_MS;
  world.driver.lead();
  await settle();
  const commit = Promise.withResolvers<"committed">();
  world.driver.script(commit.promise);
  const asked = world.serving.acquireLease(LEASE);
  await settle();
  expect(world.commands.at(-1)?.type).toBe("advance");
  world.driver.follow({ epoch: epoch(9n), endpoint: "other:1" });
  await settle();
  commit.resolve("committed");
  const answer = await asked;
  expect(answer).toEqual(NOT_LEADER);
  expect(hintOf(answer)).toMatchObject({ endpoint: "other:1" });
});

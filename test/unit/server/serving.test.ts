/** The fence, and how serving ends, without gRPC, real time or real storage. */
import { describe, expect, test } from "vitest";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { Submitted } from "../../../src/oracle/driver.ts";
import type { OracleOutcome } from "../../../src/oracle/rules/command.ts";
import { PHYSICAL_MS_MAX } from "../../../src/oracle/rules/timestamp.ts";
import { packed, START_MS } from "../../support/oracle/served.ts";
import {
  applied,
  DAY_MS,
  LEASE,
  NOT_LEADER,
  runServing,
  type ServingWorld,
  settle,
  startServing,
  takeTimestamp,
  value,
} from "../../support/oracle/serving.ts";

/** Every request of a client. */
const REQUESTS: readonly (readonly [string, (world: ServingWorld) => Promise<unknown>])[] = [
  ["getTs", ({ serving }) => serving.getTs(1)],
  ["getBlocks", ({ serving }) => serving.getBlocks([{ key: "k", count: 1 }])],
  ["initSequence", ({ serving }) => serving.initSequence("k", 1n)],
  ["readView", ({ serving }) => serving.readView()],
  ["acquireLease", ({ serving }) => serving.acquireLease(LEASE)],
  ["renewLease", ({ serving }) => serving.renewLease(7n)],
  ["releaseLease", ({ serving }) => serving.releaseLease(7n)],
];

async function expectNothingServed(world: ServingWorld): Promise<void> {
  for (const [name, ask] of REQUESTS) expect(await ask(world), name).toEqual(NOT_LEADER);
  expect(await world.serving.safePoint()).toBeUndefined();
  expect(await world.serving.frontier()).toBeUndefined();
  expect(world.serving.unconfirmedSafePoint()).toBe(0);
}

describe("taking over", () => {
  test("serves nothing before its take-over is applied, and then from the floor that the take-over gave", async () => {
    const taken = Promise.withResolvers<"committed">();
    const world = runServing({ memory: { highWater: START_MS + 40 } });
    world.driver.script(taken.promise);
    await settle();
    expect(world.serving.state).toEqual({ type: "not-serving", role: "leader", hint: {} });
    await expectNothingServed(world);
    expect(world.commands).toEqual([
      expect.objectContaining({ type: "take-over", epoch: 1n, now: START_MS }),
    ]);
    taken.resolve("committed");
    await settle();
    expect(world.serving.state).toEqual({ type: "serving", epoch: 1n });
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 41));
  });

  test("an observer of the serving state finds a window, and otherwise none", async () => {
    const world = runServing();
    const windows: (readonly [state: string, window: boolean])[] = [];
    const reading = (async () => {
      for await (const { type } of world.serving.states()) {
        windows.push([type, world.serving.unconfirmedSafePoint() > 0]);
      }
    })();
    for (const happens of [
      () => world.driver.loseLeader(),
      () => world.driver.lead(),
      () => world.serving.stop(),
    ]) {
      await settle();
      happens();
    }
    await reading;
    expect(windows.length).toBeGreaterThan(4);
    for (const [state, window] of windows) expect(window).toBe(state === "serving");
  });

  test("opens the window before it publishes that it serves, and closes it before it publishes that it does not", async () => {
    // All this happens in one step, so no other code can observe it; but the clock is read just
    // after a state is published.
    const looks: (readonly [state: string, window: boolean])[] = [];
    let observed: ServingWorld | undefined;
    const look = (world: ServingWorld): void => {
      observed = undefined; // looking reads the clock as well
      looks.push([world.serving.state.type, world.serving.unconfirmedSafePoint() > 0]);
      observed = world;
    };
    const clock = (): number => {
      if (observed !== undefined) look(observed);
      return START_MS;
    };
    const world = runServing({ clock });
    observed = world;
    await settle();
    expect(looks.at(-1)).toEqual(["serving", true]);
    world.driver.loseLeader();
    await settle();
    expect(looks.at(-1)).toEqual(["not-serving", false]);
  });

  test("the newest event wins over a take-over in flight", async () => {
    const first = Promise.withResolvers<"committed">();
    const world = runServing();
    world.driver.script(first.promise);
    await settle();
    world.driver.lead();
    await settle();
    expect(world.serving.state).toMatchObject({ type: "not-serving", role: "leader" });
    first.resolve("committed");
    await settle();
    expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
    expect(world.commandsOf("take-over").map((command) => command.epoch)).toEqual([1n, 2n]);
    const { highWater } = world.driver.view();
    // the floor of the second take-over, not of the first
    expect(await takeTimestamp(world)).toBe(packed(highWater - 1_000));
    expect(world.serving.counters.transitions).toBe(1);
  });

  test.each([
    [
      "another node leads",
      (world: ServingWorld) => world.driver.follow({ epoch: epoch(9n), endpoint: "b:1" }),
      { role: "follower", hint: { epoch: 9n, endpoint: "b:1" } },
    ],
    [
      "no leader is known",
      (world: ServingWorld) => world.driver.loseLeader(),
      { role: "unknown", hint: {} },
    ],
  ])("a take-over that is applied after %s serves nothing", async (_, happens, state) => {
    const taken = Promise.withResolvers<"committed">();
    const world = runServing();
    world.driver.script(taken.promise);
    await settle();
    happens(world);
    await settle();
    taken.resolve("committed");
    await settle();
    expect(world.serving.state).toEqual({ type: "not-serving", ...state });
    await expectNothingServed(world);
  });

  test.each<Submitted>([
    ...(
      ["unavailable", "overloaded", "aborted", "closed", "superseded", "transferring"] as const
    ).map((reason) => ({
      type: "not-applied" as const,
      reason,
    })),
    ...(["deadline", "unavailable", "aborted", "snapshot", "closed", "storage"] as const).map(
      (reason) => ({ type: "unknown" as const, reason }),
    ),
  ])("tries again after $type, $reason", async (submitted) => {
    const world = runServing();
    let failures = 2;
    world.driver.answer = () => (failures-- > 0 ? submitted : undefined);
    await settle();
    expect(world.serving.state.type).toBe("not-serving");
    expect(world.serving.lastFault).toBe(
      `take-over: ${submitted.type === "fenced" || submitted.type === "applied" ? "" : submitted.reason}`,
    );
    await world.pass(25 + 50);
    expect(world.serving.state).toEqual({ type: "serving", epoch: 1n });
    expect(world.serving.counters.fenceRetries).toBe(2);
    expect(world.serving.lastFault).toBeUndefined();
  });

  test("tries again for as long as it leads, after 25 ms at first and never more than 250", async () => {
    const world = runServing();
    world.driver.answer = () => ({
      type: "not-applied",
      reason: "unavailable",
      detail: "no route",
    });
    await settle();
    for (const [tries, ms] of [25, 50, 100, 200, 250, 250, 250].entries()) {
      await world.pass(ms - 1);
      expect(world.commandsOf("take-over")).toHaveLength(tries + 1);
      await world.pass(1);
      expect(world.commandsOf("take-over")).toHaveLength(tries + 2);
    }
    world.clock.now += 5_000;
    world.driver.answer = undefined;
    await world.pass(250);
    expect(world.serving.state.type).toBe("serving");
    // the time of this attempt, not of the first
    expect(world.commandsOf("take-over").at(-1)?.now).toBe(START_MS + 5_000);
  });

  test("logs the first failure, and then only some", async () => {
    const world = runServing();
    world.driver.answer = () => ({ type: "not-applied", reason: "unavailable" });
    await settle();
    await world.pass(25 + 50 + 100 + 200 + 250 * 40);
    const told = world.log
      .filter(({ level }) => level === "warn")
      .map(({ fields }) => fields["times"]);
    expect(told).toEqual([1, 8, 20, 40]);
  });

  test("a newer event does not wait for the next try", async () => {
    const world = runServing();
    world.driver.script(new Error("no route"));
    await settle();
    world.driver.lead();
    await settle();
    expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
  });

  test("stops trying when it no longer leads", async () => {
    const world = runServing();
    world.driver.script(new Error("no route"));
    await settle();
    world.driver.follow();
    await settle();
    await world.pass(10_000);
    expect(world.commandsOf("take-over")).toHaveLength(1);
    expect(world.serving.state.type).toBe("not-serving");
  });

  test.each<[string, Submitted, object]>([
    ["it was fenced", { type: "fenced", by: epoch(9n) }, { epoch: 9n }],
    ["it was fenced by an unknown epoch", { type: "fenced" }, {}],
    ["the driver does not lead", { type: "not-applied", reason: "not-leader" }, {}],
    ["the driver leads under another epoch", { type: "not-applied", reason: "epoch-differs" }, {}],
  ])("steps down if %s, and waits for the next event", async (_, submitted, hint) => {
    const world = runServing();
    world.driver.answer = () => submitted;
    await settle();
    await world.pass(10_000);
    expect(world.commandsOf("take-over")).toHaveLength(1);
    expect(world.serving.state).toEqual({ type: "not-serving", role: "follower", hint });
    const isFenced = "epoch" in hint; // otherwise there may be no newer leader
    expect(world.serving.lastFault).toBe(
      isFenced ? "epoch 1 was fenced by epoch 9" : "epoch 1 has ended",
    );
    expect(world.log.filter(({ level }) => level === "warn").map(({ message }) => message)).toEqual(
      [
        isFenced
          ? "this node stopped serving: a newer leader has taken over"
          : "this node is no longer the leader for this epoch",
      ],
    );
    world.driver.answer = undefined;
    world.driver.lead();
    await settle();
    expect(world.serving.state).toEqual({ type: "serving", epoch: 2n });
  });

  test("the same epoch announced twice is the same leadership", async () => {
    const world = await startServing();
    const before = await takeTimestamp(world);
    world.driver.lead(epoch(1n));
    await settle();
    expect(world.commandsOf("take-over")).toHaveLength(1);
    expect(await takeTimestamp(world)).toBe(before + 1n);
  });

  test("an epoch that is lost and led again is a new leadership, above all that the first could grant", async () => {
    const world = await startServing();
    await takeTimestamp(world);
    world.driver.loseLeader();
    await settle();
    world.driver.lead(epoch(1n));
    await settle();
    expect(world.serving.state).toEqual({ type: "serving", epoch: 1n });
    expect(world.commandsOf("take-over")).toHaveLength(2);
    expect(await takeTimestamp(world)).toBe(packed(START_MS + 1_001));
    expect(world.serving.counters.transitions).toBe(3);
  });

  test("an epoch of 128 bits is kept whole", async () => {
    const world = runServing({ memory: { leads: false } });
    world.driver.lead(epoch(7n));
    await settle();
    world.driver.lead(epoch(2n ** 64n + 7n)); // differs only in the upper half
    await settle();
    expect(value(await world.serving.getTs(1)).epoch).toBe(2n ** 64n + 7n);
  });
});

test("a leader that begins to transfer its leadership, and keeps it after all, continues serving", async () => {
  const world = runServing({ windowAheadMs: 1_000 });
  await settle();
  world.driver.answer = ({ type }) =>
    type === "advance" ? { type: "not-applied", reason: "transferring" } : undefined;
  world.clock.now += 60_000; // far beyond the window
  expect(await world.serving.getTs(1)).toMatchObject(NOT_LEADER);
  world.driver.answer = undefined;
  expect(await world.serving.getTs(1)).toMatchObject({ ok: true });
  expect(world.serving.state).toEqual({ type: "serving", epoch: 1n });
});

describe("a failure that no retry can resolve ends the server", () => {
  /** The server ended with this error, told its observers, and serves nothing. */
  async function expectEnd(world: ServingWorld, code: string, message: string): Promise<void> {
    await settle();
    expect(await world.ended).toEqual({
      error: expect.objectContaining({ name: "OracleError", code, message: `${code}: ${message}` }),
    });
    expect(world.serving.lastFault).toBe(`${code}: ${message}`);
    expect(world.log).toContainEqual(expect.objectContaining({ level: "error" }));
    const states: unknown[] = [];
    for await (const state of world.serving.states()) states.push(state);
    expect(states).toEqual([]);
    await expectNothingServed(world);
  }

  test("a driver that keeps refusing its stored limits", async () => {
    const world = runServing();
    world.driver.answer = (command) => {
      if (command.type !== "take-over") return undefined;
      const asked = command.limits.maxKeys;
      const refusal = { reason: "limits-differ", name: "maxKeys", kept: asked + 1, asked } as const;
      return applied({ type: "refused", refusal });
    };
    await expectEnd(
      world,
      "TSO_STORAGE",
      "the driver refused maxKeys 10006, although it reported that value as the stored limit",
    );
    expect(world.commandsOf("take-over")).toHaveLength(7);
  });

  test("a clock that is too far beyond the latest recorded time, before its reading is stored", async () => {
    const highWater = START_MS - 3_650 * DAY_MS - 1;
    const world = runServing({ memory: { highWater } });
    await expectEnd(
      world,
      "TSO_LIMIT_REACHED",
      "the clock reads 2023-11-14T22:13:20.000Z, more than 3650 days beyond the latest recorded time 2013-11-16T22:13:19.999Z: using it would permanently skip " +
        "all timestamps in between. Correct the clock, or accept it once with --accept-clock-jump (acceptClockJump)",
    );
    expect(world.driver.view()).toMatchObject({ highWater, clock: 0 });
  });

  test("a clock beyond the range of timestamps", async () => {
    const world = runServing({ acceptClockJump: true, clock: () => PHYSICAL_MS_MAX - 999 });
    await expectEnd(
      world,
      "TSO_LIMIT_REACHED",
      `physical ms ${2 ** 46} exceeds the 46-bit timestamp field (at most ${PHYSICAL_MS_MAX}): check the clock`,
    );
  });

  test.each<[string, Exclude<OracleOutcome, { type: "fenced" }>]>([
    ["advanced", { type: "advanced", highWater: START_MS }],
    ["taken-over", { type: "taken-over", floor: START_MS, highWater: START_MS - 1 }],
  ])("a driver that answers a take-over with %s and no window", async (type, outcome) => {
    const world = runServing();
    world.driver.answer = () => applied(outcome);
    await expectEnd(
      world,
      "TSO_STORAGE",
      `the driver returned the outcome "${type}" for a take-over, without a valid window`,
    );
  });

  test("a driver that rejects", async () => {
    const world = runServing();
    world.driver.answer = () => {
      throw new Error("a bug of the driver's");
    };
    await settle();
    expect(await world.ended).toEqual({ error: new Error("a bug of the driver's") });
  });

  test("a driver whose leadership fails", async () => {
    const world = await startServing();
    world.driver.fail(new Error("the disk is gone"));
    await settle();
    expect(await world.ended).toEqual({ error: new Error("the disk is gone") });
    expect(world.serving.lastFault).toBe("the disk is gone");
    await expectNothingServed(world);
  });

  test("a driver whose leadership ends", async () => {
    const world = await startServing();
    await world.driver.close();
    await settle();
    expect(await world.ended).toEqual({ error: expect.objectContaining({ code: "TSO_CLOSED" }) });
    await expectNothingServed(world);
  });

  test("a second server on the same driver, while the first continues", async () => {
    const first = await startServing();
    const second = runServing({ on: first.driver });
    await settle();
    expect(await second.ended).toEqual({
      error: expect.objectContaining({ code: "TSO_ALREADY_SUBSCRIBED" }),
    });
    await expectNothingServed(second);
    await takeTimestamp(first);
  });
});

describe("stopping", () => {
  test("a take-over that fails after the server has stopped has no effect", async () => {
    const world = runServing();
    let reject: (error: Error) => void = () => undefined;
    world.driver.submit = () =>
      new Promise((_, late) => {
        reject = late;
      });
    await settle();
    world.serving.stop();
    expect(await world.ended).toEqual({});
    reject(new Error("a bug of the driver's"));
    await settle();
  });

  test("ends without an error, serves nothing, and leaves the driver to the next server", async () => {
    const world = await startServing();
    const last = await takeTimestamp(world);
    world.serving.stop();
    expect(await world.ended).toEqual({});
    await expectNothingServed(world);
    const next = await startServing({ on: world.driver });
    expect(await takeTimestamp(next)).toBeGreaterThan(last);
  });

  test("requests that wait for the driver are still answered", async () => {
    const world = await startServing();
    const commit = Promise.withResolvers<"committed">();
    world.driver.script(commit.promise);
    const blocks = world.serving.getBlocks([{ key: "k", count: 2 }]);
    await settle();
    world.serving.stop();
    expect(await world.ended).toEqual({});
    commit.resolve("committed");
    expect(value(await blocks)).toEqual({ starts: [0n], epoch: 1n });
  });
});

test("an unexpected error is reported to the client, and logged in full", async () => {
  const world = await startServing();
  const bug = new Error("it does not hold");
  expect(world.serving.reportBug(bug)).toBe("internal error: it does not hold");
  expect(world.serving.lastFault).toBe("it does not hold");
  expect(world.log).toContainEqual({
    level: "error",
    message: "internal error while handling a request",
    fields: { event: "request-bug", error: bug.stack },
  });
});

test("a first value that is lowered is logged, because its numbers may be in use", async () => {
  const { serving, log } = await startServing();
  for (const first of [4_000n, 4_712n, 4_712n, 1n]) value(await serving.initSequence("k", first));
  expect(log.filter(({ level }) => level === "warn").map(({ fields }) => fields)).toEqual([
    { event: "sequence-lowered", key: "k", from: "4712", to: "1" },
  ]);
});

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LeaseShutdown } from "../../../src/client/lease-shutdown.ts";
import { resolveClientOptions } from "../../../src/client/options.ts";
import type { LeaseGrant } from "../../../src/client/results.ts";
import { RetriedCalls } from "../../../src/client/routing/calls.ts";
import { createRetryContext } from "../../../src/client/routing/retry.ts";
import {
  type HeldLease,
  holdLease,
  type LeaseContext,
  type WithLeaseOptions,
} from "../../../src/client/with-lease.ts";
import { Aborts } from "../../../src/lib/base/aborts.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { OracleError } from "../../../src/lib/base/errors.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { timestamp } from "../../../src/oracle/rules/timestamp.ts";
import { ScriptedWorld } from "../../support/client/client-world.ts";
import { property } from "../../support/property.ts";

const TTL_MS = 10_000;
const MARGIN_MS = TTL_MS / 5;
/** The scripted servers have no exclusive leases, which `sim/client/exclusive-leases` covers. */
const TAKE_OVER = { ifHeld: "take-over" } as const;
const GRANTED = { id: 7n, upperBoundMs: 1, expiresAtMs: 1, epoch: epoch(1n) };

type Answer = "granted" | "lost" | "unreachable" | "silent";

/**
 * A server with a table of leases, in virtual time. The time of a lease starts when the server
 * receives the request.
 */
function leased(script: readonly { readonly answer: Answer; readonly takesMs: number }[] = []) {
  const world = new ScriptedWorld({ nodes: [], script: [], random: () => 0.5 });
  const events: string[] = [];
  let calls = 0;
  let bound = 1_000;
  let expiresAt = -1;
  const answer = async (name: string, signal: AbortSignal | undefined): Promise<LeaseGrant> => {
    const { answer: how, takesMs } = script[calls++] ?? { answer: "granted", takesMs: 2 };
    events.push(`${name} at ${world.now}`);
    await unlessAborted(signal, until(world, world.now + takesMs / 2));
    const isOver = name === "renew" && world.now >= expiresAt;
    if (how === "granted" && !isOver) {
      expiresAt = world.now + TTL_MS;
      bound += calls % 2 === 0 ? -5 : 20; // A holder must ignore a bound that decreases.
    }
    await unlessAborted(
      signal,
      how === "silent" ? new Promise(() => undefined) : until(world, world.now + takesMs / 2),
    );
    if (how === "lost") expiresAt = -1;
    if (how === "lost" || isOver) throw new OracleError("TSO_LEASE_LOST", "superseded");
    if (how === "unreachable") throw new OracleError("TSO_DEADLINE", "no connection");
    return { ...GRANTED, upperBoundMs: bound };
  };
  const holderEpochs: bigint[] = [];
  let ticks = 0n;
  const client = {
    getTs: async () => timestamp(100n + ticks++),
    acquireLease: (
      _: unknown,
      {
        holderEpoch,
        signal,
      }: { readonly holderEpoch: bigint; readonly signal?: AbortSignal | undefined },
    ) => {
      holderEpochs.push(holderEpoch);
      return answer("acquire", signal);
    },
    renewLease: (_: bigint, { signal }: { readonly signal?: AbortSignal | undefined } = {}) =>
      answer("renew", signal),
    releaseLease: async () => {
      events.push(`release at ${world.now}`);
    },
  };
  const hold = <T>(fn: (lease: HeldLease) => Promise<T> | T, options: WithLeaseOptions = {}) =>
    holdLease(createContext(world, client), "h", { ...TAKE_OVER, ttlMs: TTL_MS, ...options }, fn);
  return { world, events, holderEpochs, hold, isHeldByServer: () => world.now < expiresAt };
}

function createContext(
  world: ScriptedWorld,
  given: Omit<LeaseContext["client"], "getTsRange">,
): LeaseContext {
  const client = {
    ...given,
    getTsRange: () => expect.unreachable("a take-over has no spare epoch"),
  };
  const options = resolveClientOptions("node:1", {});
  const retry = createRetryContext(options, world, new Aborts(), () => undefined);
  return {
    client,
    timers: world.timers,
    logger: silentLogger,
    aborts: retry.aborts,
    calls: new RetriedCalls(retry, options.callsMax),
    cleanupCalls: new RetriedCalls(retry, options.callsMax),
    shutdown: new LeaseShutdown(world.timers),
    defaults: { deadlineMs: options.deadlineMs, signal: undefined },
    attemptTimeoutMs: options.attemptTimeoutMs,
  };
}

/** Settles as `promise` does, unless `signal` is aborted first. */
async function unlessAborted<T>(signal: AbortSignal | undefined, promise: Promise<T>): Promise<T> {
  let stop: (() => void) | undefined;
  const aborted = new Promise<never>((_, reject) => {
    stop = () => reject(signal?.reason);
    signal?.addEventListener("abort", stop);
  });
  try {
    return await Promise.race([promise, aborted]);
  } finally {
    if (stop !== undefined) signal?.removeEventListener("abort", stop);
  }
}

const until = (world: ScriptedWorld, at: number): Promise<void> =>
  new Promise((resolve) => world.at(at, resolve));

test("a lease is acquired, renewed when a third of its time is over, and released", async () => {
  const { world, events, hold } = leased();
  const result = hold(async (lease) => {
    expect(lease.id).toBe(7n);
    const before = lease.upperBoundMs;
    await until(world, 12_000);
    lease.assertHeld();
    expect(lease.signal.aborted).toBe(false);
    expect(lease.upperBoundMs, "1020, 1015, 1035, 1030").toBe(before + 15);
    return "done";
  });
  await world.run(20_000);
  expect(await result).toBe("done");
  expect(events.slice(0, 2)).toEqual(
    ["acquire at 0", "renew at 3333.333333333333"].map((event) =>
      expect.stringContaining(event.slice(0, 12)),
    ),
  );
  expect(events.filter((event) => event.startsWith("renew")).length).toBe(3);
  expect(events.at(-1)).toBe("release at 12000");
});

test("each run has a higher holder epoch than those before", async () => {
  const { world, holderEpochs, hold } = leased();
  for (let i = 0; i < 3; i++) {
    const result = hold(() => i);
    await world.run(world.now + 100);
    await result;
  }
  expect(holderEpochs).toEqual([100n, 101n, 102n]);
});

test("a refused renewal aborts the signal immediately, and the call rejects whatever the function returns", async () => {
  const { world, events, hold } = leased([
    { answer: "granted", takesMs: 2 },
    { answer: "lost", takesMs: 2 },
  ]);
  let abortedAt = -1;
  const result = hold(async ({ signal, assertHeld }) => {
    signal.addEventListener("abort", () => {
      abortedAt = world.now;
    });
    await until(world, 9_000);
    expect(assertHeld).toThrow(expect.objectContaining({ code: "TSO_LEASE_LOST" }));
    return "done";
  });
  const ended = expect(result).rejects.toMatchObject({
    code: "TSO_LEASE_LOST",
    message: expect.stringContaining("superseded"),
  });
  await world.run(20_000);
  await ended;
  expect(abortedAt).toBeCloseTo(3_335, -1);
  expect(events.at(-1), "and is given back all the same").toBe("release at 9000");
});

/**
 * Holds a lease until its signal is aborted, which must be for lack of a renewal and before the
 * lease ends on the server. Returns when that was.
 */
async function untilLost({
  world,
  hold,
  isHeldByServer,
}: Pick<ReturnType<typeof leased>, "world" | "hold" | "isHeldByServer">): Promise<number> {
  let abortedAt = -1;
  const result = hold(async ({ signal }) => {
    await new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));
    abortedAt = world.now;
    expect(isHeldByServer()).toBe(true);
  });
  const ended = expect(result).rejects.toMatchObject({
    code: "TSO_LEASE_LOST",
    detail: "lease 7 was not renewed in time",
  });
  await world.run(60_000);
  await ended;
  return abortedAt;
}

test("renewals that fail are tried again while there is time; then the signal is aborted, before the lease is over", async () => {
  const { world, events, hold, isHeldByServer } = leased([
    { answer: "granted", takesMs: 2 },
    ...Array.from({ length: 100 }, () => ({ answer: "unreachable" as const, takesMs: 2 })),
  ]);
  const abortedAt = await untilLost({ world, hold, isHeldByServer });
  expect(abortedAt).toBe(TTL_MS - MARGIN_MS);
  expect(events.filter((event) => event.startsWith("renew")).length).toBeGreaterThan(10);
});

test("the time of a renewal counts from its request, not from its answer", async () => {
  const { world, hold, isHeldByServer } = leased([
    { answer: "granted", takesMs: 2 },
    { answer: "granted", takesMs: 4_400 },
    ...Array.from({ length: 100 }, () => ({ answer: "unreachable" as const, takesMs: 2 })),
  ]);
  const abortedAt = await untilLost({ world, hold, isHeldByServer });
  expect(abortedAt).toBeCloseTo(TTL_MS / 3 + TTL_MS - MARGIN_MS, -1);
});

/**
 * Holds a lease on a machine that sleeps for 9 s at `sleepsAt`: only the wall clock advances.
 * `renewed` answers the renewals.
 */
function asleep(
  sleepsAt: number,
  renewLease: (world: ScriptedWorld, signal: AbortSignal | undefined) => Promise<LeaseGrant>,
) {
  const world = new ScriptedWorld({ nodes: [], script: [], random: () => 0.5 });
  const timers = {
    ...world.timers,
    wall: () => 1_000 + world.now + (world.now >= sleepsAt ? 9_000 : 0),
  };
  const client = {
    getTs: async () => timestamp(1n),
    acquireLease: async () => GRANTED,
    renewLease: (_: bigint, { signal }: { readonly signal?: AbortSignal | undefined } = {}) =>
      renewLease(world, signal),
    releaseLease: async () => undefined,
  };
  const hold = <T>(fn: (lease: HeldLease) => Promise<T> | T, options: WithLeaseOptions = {}) =>
    holdLease(
      { ...createContext(world, client), timers },
      "h",
      { ...TAKE_OVER, ttlMs: TTL_MS, ...options },
      fn,
    );
  return { world, hold };
}

const never = (_: ScriptedWorld, signal: AbortSignal | undefined): Promise<typeof GRANTED> =>
  unlessAborted(signal, new Promise<typeof GRANTED>(() => undefined));

test("a renewal whose answer arrives after a sleep of the machine does not extend the lease", async () => {
  let asked = 0;
  const { world, hold } = asleep(4_300, async (around, signal) => {
    if (asked++ > 0) return never(around, signal);
    await until(around, 4_310);
    return GRANTED;
  });
  const result = hold(async ({ signal }) => {
    await until(world, 4_320);
    return signal.aborted;
  });
  const ended = expect(result).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await world.run(10_000);
  await ended;
});

test("a function that ends after a sleep of the machine has lost the lease", async () => {
  const { world, hold } = asleep(1_500, never);
  const result = hold(() => until(world, 1_510));
  const ended = expect(result).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await world.run(10_000);
  await ended;
});

test("the function is not called if the lease was lost, or the call aborted, while it was acquired", async () => {
  const slow = leased([{ answer: "granted", takesMs: 9_000 }]);
  let begun = 0;
  const late = slow.hold(() => {
    begun += 1;
  });
  const lost = expect(late).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await slow.world.run(20_000);
  await lost;
  expect(slow.events.at(-1), "and it is given back").toMatch("release");
  const { world, hold } = asleep(Number.POSITIVE_INFINITY, never);
  const controller = new AbortController();
  const result = hold(
    () => {
      begun += 1;
    },
    { signal: controller.signal },
  );
  const aborted = expect(result).rejects.toBe("stop");
  controller.abort("stop"); // the server's answer is on its way, and comes
  await world.run(10);
  await aborted;
  expect(begun).toBe(0);
});

test("the next renewal is sent in time even if renewals are slow", async () => {
  const { world, events, hold, isHeldByServer } = leased([
    { answer: "granted", takesMs: 2 },
    ...Array.from({ length: 20 }, () => ({ answer: "granted" as const, takesMs: 3_500 })),
  ]);
  const result = hold(() => until(world, 60_000).then(isHeldByServer));
  await world.run(70_000);
  expect(await result, "the server still holds the lease").toBe(true);
  // A renewal takes more than a third of the TTL, so the next one is due as soon as it ends.
  const renewals = events.filter((event) => event.startsWith("renew"));
  expect(renewals).toHaveLength(Math.ceil((60_000 - TTL_MS / 3) / 3_500));
});

test("an error of the function is thrown, and the lease is released", async () => {
  const { world, events, hold } = leased();
  const failed = expect(
    hold(() => {
      throw new TypeError("no");
    }),
  ).rejects.toThrow(new TypeError("no"));
  await world.run(100);
  await failed;
  expect(events.at(-1)).toMatch("release");
});

test("an error of the function after the lease was lost becomes the cause of TSO_LEASE_LOST", async () => {
  const { world, hold } = leased([
    { answer: "granted", takesMs: 2 },
    { answer: "lost", takesMs: 2 },
  ]);
  const result = hold(async ({ signal }) => {
    await until(world, 5_000);
    signal.throwIfAborted();
  });
  const other = expect(result).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await world.run(10_000);
  await other;
});

test("the caller's signal aborts the lease's signal with its reason, and the lease is renewed until the function ends", async () => {
  const { world, events, hold } = leased();
  const controller = new AbortController();
  const result = hold(
    async ({ signal, assertHeld }) => {
      await new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));
      expect(signal.reason).toBe("stop");
      await until(world, 8_000);
      assertHeld();
      return "tidied up";
    },
    { signal: controller.signal },
  );
  world.at(5_000, () => controller.abort("stop"));
  await world.run(20_000);
  expect(await result).toBe("tidied up");
  expect(events.filter((event) => event.startsWith("renew")).length).toBe(2);
});

test("after a sleep of the machine, assertHeld throws immediately, and the signal is aborted within a second", async () => {
  const { world, hold } = asleep(1_500, never);
  let abortedAt = -1;
  let asked = "";
  const result = hold(async ({ signal, assertHeld }) => {
    signal.addEventListener("abort", () => {
      abortedAt = world.now;
    });
    await until(world, 5_000);
    try {
      assertHeld();
    } catch (error) {
      asked = String(error);
    }
  });
  const ended = expect(result).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await world.run(10_000);
  await ended;
  expect(abortedAt).toBe(2_000);
  expect(asked).toContain("was not renewed in time");
  const other = asleep(1_500, never);
  const asking = other.hold(async ({ assertHeld }) => {
    await until(other.world, 1_600);
    assertHeld();
  });
  const refused = expect(asking).rejects.toMatchObject({ code: "TSO_LEASE_LOST" });
  await other.world.run(10_000);
  await refused;
});

test.each([
  [{ ttlMs: 999 }, "ttlMs 999 must be a whole number from 1000 to 86400000"],
  [{ ttlMs: 86_400_001 }, "ttlMs 86400001 must be a whole number from 1000 to 86400000"],
  [
    { ttlMs: 1_000, safetyMarginMs: 501 },
    "safetyMarginMs 501 must be a whole number from 1 to 500",
  ],
  [{ safetyMarginMs: 0 }, "safetyMarginMs 0 must be a whole number from 1 to 5000"],
])("%j is refused", async (options, message) => {
  const { hold, events } = leased();
  await expect(hold(() => undefined, options)).rejects.toThrow(`TSO_INVALID_ARGUMENT: ${message}`);
  expect(events).toEqual([]);
});

const anyAnswer = fc.record({
  answer: fc.constantFrom<Answer[]>(
    "granted",
    "granted",
    "granted",
    "unreachable",
    "silent",
    "lost",
  ),
  takesMs: fc.oneof(fc.integer({ min: 0, max: 50 }), fc.integer({ min: 0, max: 9_000 })),
});

property(
  "the server holds the lease while the signal is not aborted, whatever happens to renewals, and the bound never goes down",
  fc.property(fc.array(anyAnswer, { maxLength: 20 }), fc.integer(), async (answers, seed) => {
    const { world, hold, isHeldByServer } = leased([
      { answer: "granted", takesMs: createPrng(seed).below(2_000) },
      ...answers,
    ]);
    let held: HeldLease | undefined;
    let isRunning = false;
    const result = hold(async (lease) => {
      held = lease;
      isRunning = true;
      await until(world, 60_000);
      isRunning = false;
    }).catch((error: unknown) => error);
    let bound = 0;
    let last = 0;
    await world.run(70_000, () => {
      if (!isRunning || held === undefined) return;
      if (!held.signal.aborted) expect(isHeldByServer(), `held at ${world.now}`).toBe(true);
      expect(held.upperBoundMs).toBeGreaterThanOrEqual(bound);
      bound = held.upperBoundMs;
      last = world.now;
    });
    const error = await result;
    if (held?.signal.aborted === true) expect(error).toMatchObject({ code: "TSO_LEASE_LOST" });
    expect(last).toBeGreaterThan(0);
  }),
  { quickRuns: 100 },
);

test("the caller may reuse the holder's buffer as soon as the call returns", async () => {
  const world = new ScriptedWorld({ nodes: [], script: [], random: () => 0.5 });
  const holders: string[] = [];
  const context = createContext(world, {
    getTs: async () => timestamp(100n),
    acquireLease: async (holder) => {
      holders.push(Buffer.from(holder).toString());
      return GRANTED;
    },
    renewLease: async () => GRANTED,
    releaseLease: async () => undefined,
  });
  const holder = Buffer.from("one");
  const held = holdLease(context, holder, TAKE_OVER, () => undefined);
  holder.write("two");
  await held;
  expect(holders).toEqual(["one"]);
});

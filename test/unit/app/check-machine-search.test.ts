/** How deep `checkMachine` searches, what it counts, and how its failures are repeated. */
import * as fc from "fast-check";
import { expect, expectTypeOf, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import type { StateMachine } from "../../../src/log.ts";
import { checkMachine } from "../../../src/testing/index.ts";
import { isolateFastCheckSettings } from "../../support/fast-check-settings.ts";

isolateFastCheckSettings();

const SEEDS = [1, 2, 3];
const nothing = fc.constant(undefined);

type Options = { seed?: number; runs?: number; path?: string };

/** Returns the commands that a failure lists, and the path that repeats them. */
async function readFailure(check: Promise<unknown>) {
  const message: string = await check.then(
    () => "the check passed",
    (error) => error.message,
  );
  expect(message).toMatch(/^The invariant failed/);
  const calls = Array.from(message.matchAll(/^ {2}\d+\. (.*)$/gm), ([, call = ""]) => call);
  const [, path = ""] = /path: "(.*)" }/.exec(message) ?? [];
  return { message, path, calls, commands: calls.map((call) => call.split("(")[0]) };
}

/** With the bug, a sold seat can be held again. */
function checkSeats(hasBug: boolean, options: Options) {
  type Request = { order: string; seat: [string, number] };
  const machine = defineMachine({
    state: {
      events: table<string, boolean>(),
      seats: table<[string, number], { order: string; isSold: boolean }>(),
      orders: table<string, string>(),
    },
    commands: {
      open: ({ events }, event: string) => events.set(event, true),
      hold({ events, seats, orders }, { order, seat }: Request, tx) {
        if (!events.has(seat[0]) || orders.has(order)) tx.refuse("invalid");
        const held = seats.get(seat);
        if (held !== undefined && !(hasBug && held.isSold)) tx.refuse("taken");
        seats.set(seat, { order, isSold: false });
      },
      buy({ seats, orders }, { order, seat }: Request, tx) {
        if (seats.get(seat)?.order !== order || orders.has(order)) tx.refuse("not held");
        seats.set(seat, { order, isSold: true });
        orders.set(order, seat.join());
      },
      release({ seats }) {
        for (const [key, { isSold }] of seats.entries()) {
          if (!isSold) seats.delete(key);
        }
      },
    },
  });
  const event = fc.constantFrom("e1", "e2", "e3");
  const order = fc.constantFrom("a", "b", "c");
  const request = fc.record({ order, seat: fc.tuple(event, fc.nat(2)) });
  return checkMachine(machine, {
    commands: { open: event, hold: request, buy: request, release: nothing },
    invariant: ({ orders }) => new Set(orders.values()).size === orders.size,
    ...options,
  });
}

test.each(SEEDS)(
  "a double booking is found and shrunk to its five commands (seed %i)",
  async (seed) => {
    const { commands } = await readFailure(checkSeats(true, { seed }));
    expect(commands).toEqual(["open", "hold", "buy", "hold", "buy"]);
  },
);

test("a path repeats its failure, and runs the same commands on the corrected machine", async () => {
  const { message, path } = await readFailure(checkSeats(true, { seed: 4 }));
  await expect(checkSeats(true, { seed: 4, path })).rejects.toMatchObject({ message });
  expect((await checkSeats(false, { seed: 4, path })).commands).toMatchObject({
    open: { tookEffect: 1, refused: 0 },
    hold: { tookEffect: 1, refused: 1 },
    buy: { tookEffect: 1, refused: 1 },
  });
});

test.each(SEEDS)(
  "IDs from a large range are related across commands and fields (seed %i)",
  async (seed) => {
    const machine = defineMachine({
      state: { stages: table<number, number>() },
      commands: {
        create: ({ stages }, id: number) => stages.set(id, 0),
        advance({ stages }, { stage, id }: { stage: number; id: number }, tx) {
          if (stages.get(id) !== stage - 1) tx.refuse("out of order");
          stages.set(id, stage);
        },
      },
    });
    // Without a bias, fast-check does not prefer small values.
    const id = fc.noBias(fc.nat(1_000_000));
    const check = checkMachine(machine, {
      commands: { create: id, advance: fc.record({ stage: fc.integer({ min: 1, max: 4 }), id }) },
      invariant: ({ stages }) => !stages.values().includes(4),
      seed,
    });
    expect((await readFailure(check)).calls).toHaveLength(5);
  },
);

test.each(SEEDS)("progress that any wrong command undoes is continued (seed %i)", async (seed) => {
  const code = [3, 1, 4, 1, 5, 9, 2, 6];
  const machine = defineMachine({
    state: { progress: table<"lock", number>() },
    commands: {
      press({ progress }, digit: number) {
        const correct = progress.get("lock") ?? 0;
        progress.set("lock", digit === code[correct] ? correct + 1 : 0);
      },
    },
  });
  const check = checkMachine(machine, {
    commands: { press: fc.nat(9) },
    invariant: ({ progress }) => progress.get("lock") !== code.length,
    seed,
  });
  expect((await readFailure(check)).calls).toEqual(code.map((digit) => `press(${digit})`));
});

test("every input is one that its generator can produce, also if it filters or ties its fields", async () => {
  const machine = defineMachine({
    state: { rows: table<number, number>() },
    commands: {
      pair: ({ rows }, [key, value]: [number, number]) => rows.set(key, value),
      list: ({ rows }, keys: number[]) => rows.set(keys.length, 0),
    },
  });
  await checkMachine(machine, {
    commands: {
      pair: fc
        .nat(999)
        .filter((key) => key % 50 === 7)
        .map((key): [number, number] => [key, -key]),
      list: fc.uniqueArray(fc.nat(99), { minLength: 20 }),
    },
    invariant: (_, { command, input }) =>
      command === "pair"
        ? input[0] % 50 === 7 && input[1] === -input[0]
        : new Set(input).size >= 20,
    seed: 1,
    runs: 20,
  });
});

test("the report counts what each checked call did", async () => {
  const machine = defineMachine({
    state: { rows: table<number, boolean>() },
    commands: {
      put: ({ rows }, key: number, tx) => (key === 0 ? tx.refuse("zero") : rows.set(key, true)),
      take: (_, __: undefined, tx) => tx.nextNumber("a"),
      count: ({ rows }) => rows.size,
    },
  });
  const zero = () => ({ tookEffect: 0, changedNothing: 0, refused: 0, threw: 0 });
  const expected = { put: zero(), take: zero(), count: zero() };
  const { commands } = await checkMachine(machine, {
    commands: { put: fc.nat(3), take: nothing, count: nothing },
    invariant({ rows }, { command, status, before }) {
      const hasChanged = command === "take" || rows.size > before.rows.size;
      const returned = hasChanged ? "tookEffect" : "changedNothing";
      expected[command][status === "rejected" ? "refused" : returned] += 1;
    },
    seed: 1,
    runs: 10,
  });
  expectTypeOf<keyof typeof commands>().toEqualTypeOf<"put" | "take" | "count">();
  expect(commands).toEqual(expected);
  expect(
    Math.min(commands.put.tookEffect, commands.put.changedNothing, commands.put.refused),
  ).toBeGreaterThan(0);
});

test("a hand-written machine's command takes effect if it changes the snapshot", async () => {
  const create = (): StateMachine => {
    let state = Uint8Array.of(0);
    return {
      apply(command) {
        state = new Uint8Array(command);
        return state;
      },
      capture() {
        const captured = state;
        return { chunks: () => [captured], release() {} };
      },
      stage: () => ({
        write(chunk) {
          state = new Uint8Array(chunk);
        },
        finish: () => ({ install() {}, discard() {} }),
        discard() {},
      }),
    };
  };
  const check = (byte: number) =>
    checkMachine(create, { commands: fc.constant(Uint8Array.of(byte)), seed: 1, runs: 3 });
  expect((await check(0)).commands.apply.tookEffect).toBe(0);
  const { tookEffect, changedNothing } = (await check(1)).commands.apply;
  expect(tookEffect).toBe(3);
  expect(changedNothing).toBeGreaterThan(0);
});

test.each<readonly [Options, RegExp]>([
  [{ seed: 1, path: "3:1" }, /path is "3:1"/],
  [{ seed: 1, path: "dated:3:1" }, /path is "dated:3:1"/],
  [{ seed: 1, path: "0/open.1+week" }, /no such path/],
  [{ seed: 1, path: "0/close.1" }, /the machine has no close/],
  [{ seed: 1, path: "0/release.1.0" }, /generator of release has changed/],
  [{ path: "0/open.1" }, /path needs the seed/],
  [{ seed: Number.NaN }, /seed is NaN/],
  [Object({ strict: "false" }), /strict is .*but must be true or false/],
  [{ runs: 0 }, /runs is 0, but must be at least 1/],
])("the options %j are refused", async (options, message) => {
  await expect(checkSeats(false, options)).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
    message: expect.stringMatching(message),
  });
});

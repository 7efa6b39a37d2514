/** `checkFailovers` with definitions and functions. `test/examples` tests it with modules. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { describe, expect, expectTypeOf, onTestFinished, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, table } from "../../../src/app/index.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { type CheckFailoversOptions, checkFailovers } from "../../../src/testing/index.ts";
import { isNightly } from "../../support/seeds.ts";

/** 200 cases take about two minutes on an idle core. */
const LONG = { timeout: 900_000 };
const RUNS = isNightly ? 200 : 2;

/** It has no idempotency check, so its callers need claims. */
const createBank = () =>
  defineMachine({
    state: { payments: table<bigint, { cents: number; user: string | null }>() },
    commands: {
      pay: command(z.object({ cents: z.int().positive() }), ({ payments }, { cents }, tx) => {
        const number = tx.nextNumber("payments");
        payments.set(number, { cents, user: tx.user ?? null });
        return number;
      }),
      cancel({ payments }, number: bigint, tx) {
        if (!payments.has(number)) throw tx.refuse("no such payment");
        payments.delete(number);
      },
    },
  });
const bank = createBank();

const rules: CheckFailoversOptions<typeof bank> = {
  commands: {
    pay: fc.record({ cents: fc.nat(5) }),
    cancel: ({ calls }) =>
      fc.constantFrom(
        ...calls.flatMap((call) =>
          call.command === "pay" && call.status === "returned" ? [call.result] : [],
        ),
      ),
  },
  invariant({ payments }, calls) {
    const returned = calls.filter((call) => call.status === "returned");
    const cancelled = returned.flatMap((call) => (call.command === "cancel" ? [call.input] : []));
    const open = returned
      .filter((call) => call.command === "pay")
      .filter(({ result }) => !cancelled.includes(result))
      .map(({ result, input, user }) => [result, { ...input, user: user ?? null }] as const);
    assert.deepEqual(new Map(payments.entries()), new Map(open), "the payments differ");
  },
  seed: 1,
  runs: 2,
};

const findMessage = (check: Promise<unknown>): Promise<string> =>
  check.then(
    () => "it passed",
    (error: Error) => error.message,
  );

test("with claims, a machine needs no idempotency check", LONG, async () => {
  const user = fc.constantFrom("ann", "bob", undefined);
  const report = await checkFailovers(createBank, { ...rules, claims: true, user, runs: RUNS });
  const { pay, cancel } = report.commands;
  expect(report.cases).toBe(RUNS);
  expect(report.calls).toBe(pay.returned + pay.refused + cancel.returned + cancel.refused);
  const counts = [report.repeatedCalls, report.failovers, pay.refused, cancel.refused];
  expect(counts).not.toContain(0);
});

test("a failure is shrunk, and its message repeats it", async () => {
  const message = await findMessage(checkFailovers(bank, rules));
  expect(message).toMatch(/^The invariant failed on node \d: the payments differ/);
  const [, path = ""] = /pass \{ seed: 1, path: "(.*)" \} to checkFailovers\.$/.exec(message) ?? [];
  expect(path.split(",").length).toBeLessThanOrEqual(3);
  expect(await findMessage(checkFailovers(bank, { ...rules, path }))).toBe(message);
  expect(await checkFailovers(bank, { ...rules, path, claims: true })).toMatchObject({ cases: 1 });
});

test("only the listed commands have claims", async () => {
  const message = await findMessage(checkFailovers(bank, { ...rules, claims: ["pay"], runs: 20 }));
  expect(message).toMatch(/pay\(\{ cents: \d \}, \{ claim: 'call-\d+' \}\)/);
  expect(message).toMatch(/cancel\(\d+n\)/);
});

test("the seed and runs of configureGlobal apply, and determine the calls", async () => {
  const before = fc.readConfigureGlobal();
  onTestFinished(() => fc.configureGlobal(before));
  const expected = await checkFailovers(bank, { ...rules, claims: true, seed: -7, runs: 1 });
  fc.configureGlobal({ seed: -7, numRuns: 1 });
  const options = { ...rules, claims: true, seed: undefined, runs: undefined };
  expect(await checkFailovers(bank, options)).toEqual(expected);
});

test("with startDate, the calls cross the turn of a year", async () => {
  const calendar = defineMachine({
    state: { years: table<number, true>() },
    commands: { note: ({ years }, _: null, tx) => years.set(tx.now.getUTCFullYear(), true) },
  });
  const seen = new Set<number>();
  await checkFailovers(calendar, {
    commands: { note: fc.constant(null) },
    invariant: ({ years }) => {
      for (const year of years.keys()) seen.add(year);
    },
    startDate: new Date("2030-12-31T23:59:57Z"),
    seed: 1,
    runs: 2,
  });
  expect(seen).toEqual(new Set([2030, 2031]));
});

describe("a command", () => {
  const moody = defineMachine({
    state: {},
    commands: {
      act(_tables, mood: string, tx) {
        if (mood === "throws") throw new RangeError("bad mood");
        if (mood === "refuses") throw tx.refuse("not today");
        return tx.nextNumber(mood);
      },
    },
  });
  const check = (moods: string[], options?: Partial<CheckFailoversOptions<typeof moody>>) =>
    checkFailovers(moody, {
      commands: { act: fc.constantFrom(...moods) },
      invariant: () => true,
      seed: 1,
      runs: 1,
      ...options,
    });

  test("that throws fails the check", async () => {
    await expect(check(["calm", "throws"])).rejects.toThrow(/threw an exception: .*bad mood/);
  });

  test("may throw without strict, which does not excuse the invariant", async () => {
    const { commands } = await check(["calm", "throws"], { strict: false });
    expect(commands.act.threw).toBeGreaterThan(0);
    expect(commands.act.refused).toBe(0);
    const broken = check(["calm"], { strict: false, invariant: () => false });
    await expect(broken).rejects.toThrow("it returned false");
  });

  test("is refused a padded key, but throws for a placeholder", async () => {
    const { commands } = await check(["calm", " padded "]);
    expect(commands.act.refused).toBeGreaterThan(0);
    await expect(check(["calm", "a/undefined"])).rejects.toThrow("threw an exception");
  });

  test("that never succeeds fails the check", async () => {
    await expect(check(["refuses"])).rejects.toThrow(/act never succeeded.*not today/);
  });
});

test("a node that stops fails the check", async () => {
  let copies = 0;
  // A follower stops once the leader has written to a table that it has under another name.
  const create = () => {
    copies += 1;
    return defineMachine({
      state: { rows: table<number, boolean>().storedAs(`rows${copies}`) },
      commands: { add: ({ rows }) => void rows.set(rows.size, true) },
    });
  };
  const commands = { add: fc.constant(undefined) };
  const check = checkFailovers(create, { commands, invariant: () => true, seed: 1, runs: 1 });
  await expect(check).rejects.toThrow(
    /^A node stopped with an error: node \d ended at .*does not declare/,
  );
});

test("the types follow from a definition, a function or a type argument", () => {
  type Report = Promise<{ readonly commands: { readonly cancel: object } }>;
  expectTypeOf(() => checkFailovers(async () => bank, rules)).returns.toExtend<Report>();
  expectTypeOf(() => checkFailovers<typeof bank>("bank.ts", rules)).returns.toExtend<Report>();
  const commands = { pay: fc.string(), cancel: fc.bigInt() };
  expectTypeOf(() => checkFailovers("bank.ts", { commands, invariant: () => true })).toBeFunction();
  // @ts-expect-error The input of `pay` is not a string.
  expectTypeOf(() => checkFailovers(bank, { commands, invariant: () => true })).toBeFunction();
});

describe("a bad value is refused", () => {
  const { pay, cancel } = rules.commands;
  const late = ({ calls }: { calls: unknown[] }) => (calls.length > 0 ? 7n : undefined);

  test.each<readonly [object, RegExp]>([
    [{ claim: true }, /no option "claim".*claims/],
    [{ runs: 0 }, /runs 0 must be/],
    [{ runs: Number.NaN }, /runs NaN must be/],
    [{ seed: Number.NaN }, /seed is NaN/],
    [{ strict: "no" }, /strict is/],
    [{ user: "ann" }, /user is 'ann'/],
    [{ claims: ["pya"] }, /claims is \[ 'pya' \].*pay, cancel/],
    [{ invariant: undefined }, /invariant is undefined/],
    [{ invariant: async () => true }, /invariant is \[AsyncFunction/],
    [{ invariant: () => Promise.resolve() }, /invariant returned a promise/],
    [{ commands: undefined }, /commands is undefined/],
    [{ commands: { pay } }, /commands.cancel is undefined/],
    [{ commands: { pay, cancle: cancel } }, /commands has cancle.*pay, cancel/],
    [{ commands: { pay, cancel: 1n } }, /commands.cancel is 1n/],
    [{ commands: { pay, cancel: late } }, /commands.cancel returned 7n/],
    [{ commands: { pay, cancel: () => assert.fail("oops") } }, /cancel threw.*oops.*undefined/],
    [{ commands: { pay: () => undefined, cancel } }, /no generator for the first call/],
    [{ path: "0:1:2" }, /path is '0:1:2'/],
    [{ path: "1:call-99" }, /seed 1 has no such case/],
    [{ path: "1:call-1", seed: undefined }, /seed is missing/],
    [{ exportName: "bank" }, /exportName is 'bank'/],
  ])("in the options %o", async (options, expected) => {
    const before = fc.readConfigureGlobal();
    onTestFinished(() => fc.configureGlobal(before));
    fc.resetConfigureGlobal();
    await expect(checkFailovers(bank, { ...rules, ...options })).rejects.toThrow(expected);
  });

  test.each<readonly [string, unknown, RegExp]>([
    ["nothing", undefined, /the machine is undefined/],
    ["a hand-written machine", () => new OracleMachine(), /hand-written.*simulateMachine/],
    ["a function that makes no copy", () => bank, /same definition twice.*resetModules/s],
    ["a missing module", "no-such-file.ts", /no-such-file.ts does not exist/],
  ])("as the machine: %s", async (_name, machine, expected) => {
    await expect(checkFailovers(machine as typeof bank, rules)).rejects.toThrow(expected);
  });
});

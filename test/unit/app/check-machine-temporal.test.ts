/** The test kit replaces the clock of `Temporal.Now`. */
import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { defineMachine } from "../../../src/app/index.ts";
import { runIn, SECOND, START_MS } from "../../../src/testing/environment.ts";
import { checkMachine } from "../../../src/testing/index.ts";

afterEach(() => void vi.unstubAllGlobals());

const temporal = Reflect.get(globalThis, "Temporal");

function check(run: () => string) {
  const machine = defineMachine({ state: {}, commands: { run } });
  return checkMachine(machine, { commands: { run: fc.constant(undefined) }, seed: 1, runs: 2 });
}

test.each([
  ["instant", "2030-12-31T22:45", "2030-12-31T22:45"],
  ["zonedDateTimeISO", "2031-01-01T04:15", "2030-12-31T22:45"],
  ["plainDateTimeISO", "2031-01-01T04:15", "2030-12-31T22:45"],
  ["plainDateISO", "2031-01-01", "2030-12-31"],
  ["plainTimeISO", "04:15", "22:45"],
] as const)("Now.%s reads the kit's clock, so its use is found", async (name, local, utc) => {
  const original = Object.getOwnPropertyDescriptors(temporal.Now);
  const read = (zone?: string) => `${temporal.Now[name](zone)}`.slice(0, utc.length);
  runIn(SECOND, (setClock) => {
    setClock(START_MS);
    expect([read(), read("UTC")]).toEqual([local, utc]);
  });
  await expect(check(() => read("UTC"))).rejects.toThrow("another clock");
  expect(Object.getOwnPropertyDescriptors(temporal.Now)).toEqual(original);
});

const EPOCH = temporal.Instant.fromEpochMilliseconds(0);
const CLOCKS = ["instant", "zonedDateTimeISO", "plainDateTimeISO", "plainDateISO", "plainTimeISO"];
const Now = Object.fromEntries(CLOCKS.map((name) => [name, () => EPOCH]));
const { Instant } = temporal;
const getters = Object.entries(Now).map(([name, read]) => [name, { get: () => read }]);

test.each<readonly [string, { Now?: { instant?(): unknown }; Instant?: unknown }]>([
  ["has no Now", { Instant }],
  ["has no Instant", { Now }],
  ["has only one clock", { Instant, Now: { instant: () => EPOCH } }],
  ["is frozen", { Instant, Now: Object.freeze({ ...Now }) }],
  ["has only getters", { Instant, Now: Object.create(null, Object.fromEntries(getters)) }],
])("a program's own Temporal that %s is left alone", async (_, own) => {
  vi.stubGlobal("Temporal", own);
  const original = Object.getOwnPropertyDescriptors(own.Now ?? {});
  await check(() => `${own.Now?.instant?.()}`);
  expect(Object.getOwnPropertyDescriptors(own.Now ?? {})).toEqual(original);
});

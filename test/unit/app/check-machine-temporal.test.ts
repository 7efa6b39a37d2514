/** The test kit replaces the clock of `Temporal.Now`. */
import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { defineMachine } from "../../../src/app/index.ts";
import { runIn, SECOND, START_MS } from "../../../src/testing/environment.ts";
import { checkMachine } from "../../../src/testing/index.ts";

afterEach(() => void vi.unstubAllGlobals());

/** Stands in for `Temporal` before Node 26. Its clock likewise ignores a replaced `Date`. */
function createTemporal() {
  const zoned = (ms: number, timeZone?: string) => {
    const [date, time] = new Date(ms).toLocaleString("sv", { timeZone }).split(" ");
    return {
      timeZone,
      toString: () => `${date}T${time}`,
      toPlainDateTime: () => `${date}T${time}`,
      toPlainDate: () => date,
      toPlainTime: () => time,
    };
  };
  const fromEpochMilliseconds = (ms: number) => ({
    toString: () => new Date(ms).toISOString(),
    toZonedDateTimeISO: ({ timeZone }: { timeZone?: string }) => zoned(ms, timeZone),
  });
  return {
    Instant: { fromEpochMilliseconds },
    Now: {
      instant: () => fromEpochMilliseconds(0),
      zonedDateTimeISO: (zone?: string) => zoned(0, zone),
      plainDateTimeISO: (zone?: string) => zoned(0, zone).toPlainDateTime(),
      plainDateISO: (zone?: string) => zoned(0, zone).toPlainDate(),
      plainTimeISO: (zone?: string) => zoned(0, zone).toPlainTime(),
    },
  };
}

const temporal: ReturnType<typeof createTemporal> =
  Reflect.get(globalThis, "Temporal") ?? createTemporal();

function check(run: () => string): Promise<void> {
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
  vi.stubGlobal("Temporal", temporal);
  const original = Object.getOwnPropertyDescriptors(temporal.Now);
  const read = (zone?: string) => `${temporal.Now[name](zone)}`.slice(0, utc.length);
  runIn(SECOND, (setClock) => {
    setClock(START_MS);
    expect([read(), read("UTC")]).toEqual([local, utc]);
  });
  await expect(check(() => read("UTC"))).rejects.toThrow("another clock");
  expect(Object.getOwnPropertyDescriptors(temporal.Now)).toEqual(original);
});

const { Now, Instant } = createTemporal();
const getters = Object.entries(Now).map(([name, read]) => [name, { get: () => read }]);

test.each<readonly [string, { Now?: { instant(): unknown }; Instant?: unknown }]>([
  ["has no Now", { Instant }],
  ["has no Instant", { Now }],
  ["has only one clock", { Instant, Now: { instant: Now.instant } }],
  ["is frozen", { Instant, Now: Object.freeze({ ...Now }) }],
  ["has only getters", { Instant, Now: Object.create(null, Object.fromEntries(getters)) }],
])("a program's own Temporal that %s is left alone", async (_, own) => {
  vi.stubGlobal("Temporal", own);
  const original = Object.getOwnPropertyDescriptors(own.Now ?? {});
  await check(() => `${own.Now?.instant()}`);
  expect(Object.getOwnPropertyDescriptors(own.Now ?? {})).toEqual(original);
});

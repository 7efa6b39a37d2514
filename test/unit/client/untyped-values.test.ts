/** Timestamps and epochs from database rows and parsed JSON, whose types the compiler cannot check. */
import { describe, expect, test } from "vitest";
import { Timestamps } from "../../../src/client/index.ts";
import { epoch, epochFromParts, epochParts } from "../../../src/lib/base/epoch.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { logicalOf, physicalMsOf, timestamp } from "../../../src/oracle/rules/timestamp.ts";

const EXACT = Timestamps.fromParts({ physicalMs: 1_795_377_059_116, logical: 7 });
const TEXT = `${EXACT}`;

const FUNCTIONS: Readonly<Record<string, (value: never) => unknown>> = {
  "Timestamps.of": Timestamps.of,
  "Timestamps.physicalMs": Timestamps.physicalMs,
  "Timestamps.logical": Timestamps.logical,
  "Timestamps.toDate": Timestamps.toDate,
  "Timestamps.toText": Timestamps.toText,
  "Timestamps.fromText": Timestamps.fromText,
  timestamp,
  physicalMsOf,
  logicalOf,
  epoch,
  epochParts,
  epochFromParts: (value) => epochFromParts(value, value),
  "MemoryDriver.lead": (value) => memoryDriver({ leads: false }).lead(value),
  "MemoryDriver.fence": (value) => {
    const driver = memoryDriver({ leads: false });
    driver.fence(value);
    return driver.lead();
  },
};

describe.each(Object.entries(FUNCTIONS))("%s", (_, run) => {
  test("treats an exact string or number like its bigint", () => {
    for (const value of [TEXT, TEXT.padStart(20, "0"), 0, 42, Number.MAX_SAFE_INTEGER]) {
      expect(run(value as never)).toEqual(run(BigInt(value) as never));
    }
  });

  test("refuses a rounded number, and what is not an integer", () => {
    for (const value of [JSON.parse(TEXT), 2 ** 53, 1.5, Number.NaN, "4.7e17", "none"]) {
      expect(() => run(value as never)).toThrow(
        expect.objectContaining({
          code: "TSO_INVALID_ARGUMENT",
          message: expect.stringContaining(`${value}`),
        }),
      );
    }
  });
});

test("objects that print a timestamp's digits are converted to and from text", () => {
  const long = { toString: () => TEXT };
  expect(Timestamps.toText(long as never)).toBe(Timestamps.toText(EXACT));
  for (const value of [long, Buffer.from(TEXT)]) {
    expect(Timestamps.fromText(value as never)).toBe(EXACT);
  }
});

test("a line from a file, an empty cursor and a null column are accepted", () => {
  const values = [`${TEXT}\n`, "", null];
  expect(values.map((value) => Timestamps.of(value as never))).toEqual([EXACT, 0n, null]);
});

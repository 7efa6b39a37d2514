/** A property is interrupted at its time limits, and still reports its failure. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { checkWithin, type TimeLimits } from "../../support/property-limits.ts";

const HOUR_MS = 3_600_000;
const LARGE = fc.noBias(fc.nat());

function check<Ts>(property: fc.Property<Ts>, limits: Partial<TimeLimits>) {
  const generous = { totalMs: HOUR_MS, caseMs: HOUR_MS, shrinkMs: HOUR_MS };
  return checkWithin(property, { seed: 1, numRuns: 20 }, { ...generous, ...limits });
}

describe.each([
  ["synchronous", (holds) => fc.property(LARGE, holds)],
  ["asynchronous", (holds) => fc.property(LARGE, async (value) => holds(value))],
] satisfies [string, (holds: (value: number) => boolean) => unknown][])(
  "a %s property",
  (_, create) => {
    const failing = create((value) => value < 1_000);

    test("is shrunk completely within its limits", async () => {
      expect(await check(failing, {})).toMatchObject({
        counterexample: [1_000],
        interrupted: false,
      });
    });

    test("reports its failure when the time for shrinking has ended", async () => {
      const result = await check(failing, { shrinkMs: 0 });
      expect(result).toMatchObject({ failed: true, interrupted: true, numShrinks: 0 });
      expect(result.counterexample?.[0]).toBeGreaterThan(1_000);
    });

    test("does not start the time for shrinking at a skipped case", async () => {
      const skipping = create((value) => {
        fc.pre(value % 2 === 0);
        return true;
      });
      const result = await check(skipping, { shrinkMs: 0 });
      expect(result).toMatchObject({ failed: false, interrupted: false, numRuns: 20 });
      expect(result.numSkips).toBeGreaterThan(0);
    });

    test("runs no case after its total time", async () => {
      expect(await check(failing, { totalMs: 0 })).toMatchObject({ interrupted: true, numRuns: 0 });
    });
  },
);

test("a case that never ends is interrupted", async () => {
  const hanging = fc.property(LARGE, () => new Promise<boolean>(() => undefined));
  expect(await check(hanging, { caseMs: 1 })).toMatchObject({ interrupted: true, numRuns: 0 });
});

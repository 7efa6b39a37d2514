import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DividedMap } from "../../../../src/lib/base/collections/divided-map.ts";
import { property } from "../../../support/property.ts";

const key = fc.oneof(
  fc.integer({ min: -3, max: 60 }),
  fc.integer({ min: 0, max: 60 }).map((number) => `order-${number}`),
  fc.constantFrom(0.5, 2 ** 40, undefined, null, "", "\u{1f600}"),
);
const step = fc.record({ type: fc.constantFrom("add", "add", "add", "delete"), key });

property(
  "a divided map behaves like a Map, however often its parts were split",
  fc.property(fc.array(step, { maxLength: 300 }), (steps) => {
    const map = new DividedMap<unknown, number>(2);
    const model = new Map<unknown, number>();
    for (const [index, { type, key }] of steps.entries()) {
      if (type === "delete") {
        map.delete(key);
        model.delete(key);
      } else if (!model.has(key)) {
        map.add(key, index);
        model.set(key, index);
      }
      expect(map.size).toBe(model.size);
    }
    for (const { key } of steps) {
      expect(map.get(key)).toBe(model.get(key));
      expect(map.has(key)).toBe(model.has(key));
    }
  }),
);

test.each<readonly [string, (index: number) => string | number]>([
  ["claims with a common suffix", (index) => `8:invoices${index}-2026`],
  ["claims with a common prefix", (index) => `8:invoices2026-${index}`],
  ["every thousandth number", (index) => 1_000 * index],
])("the parts of a divided map stay small: %s", (_, keyOf) => {
  const map = new DividedMap<string | number, number>();
  for (let index = 0; index < 100_000; index++) map.add(keyOf(index), index);
  expect(map.largestPart).toBeLessThanOrEqual(8_192);
});

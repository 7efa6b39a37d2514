import fc from "fast-check";
import { expect } from "vitest";
import { HashSet } from "../../../src/base/collections/hash-set.ts";
import { property } from "../../support/property.ts";

/** Many that end alike, and 0. */
const hash = fc.oneof(
  fc.nat({ max: 300 }),
  fc.nat({ max: 300 }).map((number) => number << 20),
  fc.integer(),
);

property(
  "a set of hashes says of each whether it is new",
  fc.property(fc.nat({ max: 50 }), fc.array(hash, { maxLength: 400 }), (expected, hashes) => {
    const [set, model] = [new HashSet(expected), new Set<number>()];
    for (const hash of hashes) {
      expect(set.add(hash)).toBe(!model.has(hash));
      model.add(hash);
    }
  }),
  { runs: 200 },
);

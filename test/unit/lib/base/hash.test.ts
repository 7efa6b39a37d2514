import { expect, test } from "vitest";
import { hashString } from "../../../../src/lib/base/collections/hash.ts";

test.each<[string, (number: number) => string]>([
  ["a number at the end", (number) => `order-${number}`],
  ["a number within", (number) => `INV${`${number}`.padStart(8, "0")}/2026`],
  ["a number in base 16", (number) => `orde-${number.toString(16).padStart(7, "0")}`],
  [
    "wide characters",
    (number) => `注文${String.fromCharCode(0x4e00 + (number % 900), number / 900)}`,
  ],
])("strings with %s collide about as rarely as random ones", (_, textOf) => {
  const hashes = Array.from({ length: 200_000 }, (_, number) => hashString(textOf(number)));
  expect(hashes.length - new Set(hashes).size).toBeLessThan(25); // 5 are to be expected
});

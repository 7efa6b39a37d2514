/** A recovery replaces a damaged sequence only with a value that nothing contradicts. */
import { expect, test } from "vitest";
import { checkDamagedSequences } from "../../../src/recovery/state/damage.ts";
import { tablesOf } from "../../support/formats.ts";

const claim = { first: 40n, count: 2, atMs: 1 };

/** Returns the value at which the damaged sequence `key` resumes. Only `claimed` has a claim. */
function recover(key: string, next: bigint | undefined, allowUnlistedKeys = false) {
  const tables = tablesOf([{ type: "claim", key: "claimed", name: "order", claim }]);
  const raised = tablesOf(next === undefined ? [] : [{ type: "sequence", key, first: 0n, next }]);
  checkDamagedSequences({ damagedSequences: [key], tables }, raised, { allowUnlistedKeys });
  return raised.sequence(key)?.next;
}

test("a damaged sequence must be listed, unless its loss is accepted", () => {
  expect(() => recover("plain", undefined)).toThrow(/"plain" is damaged.*--allow-unlisted-keys/);
  expect(recover("plain", 5n)).toBe(5n);
  expect(recover("plain", undefined, true)).toBeUndefined();
});

test("a damaged sequence never resumes below its claims", () => {
  expect(() => recover("claimed", 41n)).toThrow(/resume at 41.*has the value 41/);
  expect(recover("claimed", 42n)).toBe(42n);
  expect(recover("claimed", 41n, true)).toBe(42n);
  expect(recover("claimed", undefined, true)).toBe(42n);
});

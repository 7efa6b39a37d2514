import { expect, test } from "vitest";
import { growingPercent } from "../../../src/cli/serve/heap.ts";

test.each([
  [4, 400],
  [32, 200],
  [64, 100],
  [2_000, 100],
])("a heap of %i MiB may grow by %i percent before a full collection", (mib, percent) => {
  expect(growingPercent(mib * 2 ** 20)).toBe(percent);
});

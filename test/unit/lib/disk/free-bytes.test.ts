import { expect, test } from "vitest";
import { countFreeBytes } from "../../../../src/lib/disk/node-disk.ts";

test.each([
  [{ bsize: 1_048_576, frsize: 4_096 }, 40_960],
  [{ bsize: 512 }, 5_120],
  [{ bsize: 512, frsize: 0 }, 5_120],
  [{ bsize: 512, blocks: 0 }, Number.POSITIVE_INFINITY],
])("ten free blocks with %j are %d bytes", (stats, bytes) => {
  expect(countFreeBytes({ blocks: 100, bavail: 10, ...stats })).toBe(bytes);
});

/** The memory limits of a process, from the values that Node and Linux report. */
import { describe, expect, test } from "vitest";
import { readCgroupLimit } from "../../../src/app/process/cgroup.ts";
import { findOldSpaceLimit } from "../../../src/app/process/old-space.ts";

const MIB = 1024 * 1024;

describe("the old generation", () => {
  const worker = (young: number, old: number) => ({
    maxYoungGenerationSizeMb: young,
    maxOldGenerationSizeMb: old,
  });
  const SIZE = "--max-old-space-size";
  const PERCENT = "--max-old-space-size-percentage";

  test.each([
    ["", {}, 4288, 4096, "V8"],
    ["", {}, 1120, 1024, "V8"],
    ["--max-semi-space-size=100", {}, 4480, 4096, "V8"],
    [`${SIZE}=100 --max_old_space_size=300`, {}, 492, 300, `${SIZE}=300`],
    [`${SIZE}=8000`, {}, 4288, 4096, "V8"],
    [`${PERCENT}=2 ${SIZE}=300`, {}, 674, 482, `${PERCENT}=2`],
    [`${PERCENT} 0.5`, {}, 312, 120, `${PERCENT}=0.5`],
    ["", worker(48, 128), 176, 128, "resourceLimits"],
    ["", worker(192, 128), 320, 128, "resourceLimits"],
    ["", worker(10, 128), 140, 128, "resourceLimits"],
    [`${SIZE}=300`, worker(192, 128), 492, 300, `${SIZE}=300`],
    // The process has a flag, which a worker with its own execArgv does not see.
    ["", worker(192, 4096), 492, 300, "V8"],
  ])(
    "a process with flags '%s', worker limits %j and a heap of %i MiB has %i MiB",
    (flags, worker, totalMib, mib, source) => {
      const sizes = { totalBytes: totalMib * MIB, memoryBytes: 24_102 * MIB };
      expect(findOldSpaceLimit({ flags, worker, ...sizes })).toEqual({
        bytes: mib * MIB,
        source: expect.stringContaining(source),
      });
    },
  );
});

describe("the control group", () => {
  function find(membership: string, files: Record<string, string>) {
    return readCgroupLimit((path) =>
      path === "/proc/self/cgroup" ? membership : files[path.replace("/sys/fs/cgroup/", "")],
    );
  }

  test("a soft limit is not a limit", () => {
    const v1 = {
      "memory/memory.limit_in_bytes": "4096\n",
      "memory/memory.soft_limit_in_bytes": "128\n",
    };
    expect(find("5:memory:/\n", v1)?.bytes).toBe(4096);
    const v2 = { "memory.max": "max\n", "memory.high": "128\n" };
    expect(find("0::/\n", v2)?.bytes).toBe(Number.POSITIVE_INFINITY);
  });

  test.each(["memory.max", "a/memory.max", "a/b:c/memory.max"])(
    "the lowest limit applies if it is in %s, and is named",
    (lowest) => {
      const files = { "memory.max": "900\n", "a/memory.max": "max\n", "a/b:c/memory.max": "800\n" };
      expect(find("0::/a/b:c\n", { ...files, [lowest]: "512\n" })).toEqual({
        bytes: 512,
        source: expect.stringContaining(`/sys/fs/cgroup/${lowest}`),
      });
    },
  );

  test("version 1 shows the limit of a parent that a container cannot see", () => {
    const files = {
      "memory/memory.limit_in_bytes": "9223372036854771712\n",
      "memory/memory.stat": "rss 7\nhierarchical_memory_limit 512\nhierarchical_memsw_limit 9\n",
    };
    expect(find("6:cpu:/\n4:hugetlb,memory:/task/one\n0::/\n", files)?.bytes).toBe(512);
  });

  test("the limit is unknown without files, and for a group outside the namespace", () => {
    expect(readCgroupLimit(() => undefined)).toBeUndefined();
    expect(find("0::/a\n", {})).toBeUndefined();
    expect(find("0::/../a\n", { "memory.max": "512\n" })).toBeUndefined();
  });
});

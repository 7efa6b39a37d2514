import { closeSync, openSync } from "node:fs";
import { afterEach, expect, test, vi } from "vitest";
import {
  DescriptorWatch,
  descriptorRoom,
  openFilesLimit,
} from "../../../../src/lib/net/descriptors.ts";
import { until } from "../../../support/until.ts";

afterEach(() => void vi.useRealTimers());

const limits = (soft: string): string =>
  `Limit                     Soft Limit           Hard Limit           Units     \nMax processes             1                    2                    processes \nMax open files            ${soft.padEnd(20)} 1048576              files     \n`;

test("the soft limit is the one in force", () => {
  expect(openFilesLimit(limits("1024"))).toBe(1_024);
  expect(openFilesLimit(limits("unlimited"))).toBe(Number.POSITIVE_INFINITY);
  expect(openFilesLimit("nothing of the kind")).toBeUndefined();
});

test.runIf(process.platform === "linux")("descriptors that are opened are counted", () => {
  const before = descriptorRoom();
  const opened = Array.from({ length: 200 }, () => openSync("/dev/null", "r"));
  const after = descriptorRoom();
  for (const descriptor of opened) closeSync(descriptor);
  expect(before?.open).toBeGreaterThan(2);
  expect(before?.limit).toBeGreaterThan(before?.open ?? 0);
  expect(after?.limit).toBe(before?.limit);
  // The test runner has files of its own to open and close.
  expect((after?.open ?? 0) - (before?.open ?? 0)).toBeGreaterThan(150);
});

test.runIf(process.platform === "linux")(
  "if the kernel keeps no count, descriptors are listed in the background, every 30 s",
  async () => {
    vi.useFakeTimers({ toFake: ["performance"] });
    const exact = new DescriptorWatch();
    // has the same entries, and like /proc/self/fd before Linux 6.2 no size
    const listed = new DescriptorWatch("/proc/self/fdinfo");
    const open = (watch: DescriptorWatch): number => watch.read()?.open ?? 0;
    const exactBefore = open(exact);
    const before = open(listed);
    expect(before).toBeGreaterThan(2);
    const opened = Array.from({ length: 200 }, () => openSync("/dev/null", "r"));
    try {
      expect(open(exact)).toBeGreaterThan(exactBefore + 150);
      vi.advanceTimersByTime(29_999);
      expect(open(listed)).toBe(before);
      await new Promise((resolve) => setImmediate(resolve));
      expect(open(listed)).toBe(before);
      vi.advanceTimersByTime(1);
      expect(open(listed), "the count has only begun").toBe(before);
      await until("they are counted", () => open(listed) > before + 150 || undefined);
    } finally {
      for (const descriptor of opened) closeSync(descriptor);
    }
  },
);

/** Immediate scheduling under a test runner's fake timers. */
import { setImmediate as turn } from "node:timers/promises";
import { afterEach, describe, expect, test, vi } from "vitest";
import { microtask, nextTick, soon } from "../../../../src/lib/platform/schedulers.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllGlobals();
});

describe.each([
  ["setImmediate", soon],
  ["queueMicrotask", microtask],
] as const)("the replacement for %s", (faked, schedule) => {
  test.each(["discarded", "advanced"])(
    "runs a callback once if fake timers are %s",
    async (fate) => {
      const run = vi.fn();
      vi.useFakeTimers({ toFake: [faked] });
      schedule(run);
      if (fate === "advanced") vi.runAllTimers();
      vi.useRealTimers();
      await turn();
      expect(run).toHaveBeenCalledTimes(1);
    },
  );
});

// Vitest refuses to fake `nextTick` in a child process, but Jest fakes it by default.
test("nextTick runs a callback that a fake discards", async () => {
  const run = vi.fn();
  const fake = vi.spyOn(process, "nextTick").mockImplementation(() => undefined);
  nextTick(run);
  fake.mockRestore();
  await turn();
  expect(run).toHaveBeenCalledTimes(1);
});

test("a fake that was present at the import does not outlast its removal", async () => {
  vi.resetModules();
  vi.stubGlobal("queueMicrotask", () => undefined);
  const schedulers = await import("../../../../src/lib/platform/schedulers.ts");
  vi.unstubAllGlobals();
  const run = vi.fn();
  schedulers.microtask(run);
  await turn();
  expect(run).toHaveBeenCalledTimes(1);
});

test("a real timer that is cancelled under fake timers lets the process exit", () => {
  const listTimers = () => process.getActiveResourcesInfo().filter((name) => name === "Timeout");
  const before = listTimers();
  const cancels = [realTimers.keepAlive?.(), realTimers.afterKeepingAlive(60_000, vi.fn())];
  vi.stubGlobal("clearTimeout", vi.fn());
  vi.stubGlobal("clearInterval", vi.fn());
  for (const cancel of cancels) cancel?.();
  expect(listTimers()).toEqual(before);
});

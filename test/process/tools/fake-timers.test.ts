/** The built package under the default fake timers of two runners. */
import { mock } from "node:test";
import { afterEach, describe, test, vi } from "vitest";
import { FAKE_TIMER_CASES } from "../../../scripts/checks/package/fake-timer-cases.ts";

describe.each([
  { runner: "vitest", fake: () => vi.useFakeTimers(), restore: () => vi.useRealTimers() },
  { runner: "node:test", fake: () => mock.timers.enable(), restore: () => mock.timers.reset() },
])("with the fake timers of $runner", (timers) => {
  afterEach(() => void timers.restore());

  test.each(Object.entries(FAKE_TIMER_CASES))("%s", (_, run) => run(timers));
});

/** `check-installs.ts` runs these tests in Jest, which also fakes ticks and microtasks. */
// biome-ignore lint/correctness/noUndeclaredDependencies: Jest provides this module
import { jest } from "@jest/globals";
import { FAKE_TIMER_CASES } from "./fake-timer-cases.mjs";

const TIMEOUT_MS = 60_000;
const timers = { fake: () => jest.useFakeTimers(), restore: () => jest.useRealTimers() };

afterEach(() => void timers.restore());

test.each(Object.entries(FAKE_TIMER_CASES))("%s", (_, run) => run(timers), TIMEOUT_MS);

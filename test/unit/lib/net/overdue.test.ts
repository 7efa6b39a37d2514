import { expect, onTestFinished, test, vi } from "vitest";
import { type DialStep, OverdueAttempt } from "../../../../src/lib/net/overdue.ts";

const TIMEOUT_MS = 1_000;

/** Offers one attempt at each step. The result tells which of them have been cancelled. */
function offer(...steps: readonly DialStep[]): () => readonly boolean[] {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const after = (ms: number, run: () => void) => {
    const timer = setTimeout(run, ms);
    return () => clearTimeout(timer);
  };
  const overdue = new OverdueAttempt({ after }, TIMEOUT_MS);
  const attempts = steps.map((step) => ({ step, cancel: vi.fn() }));
  for (const attempt of attempts) overdue.offer(attempt);
  return () => attempts.map(({ cancel }) => cancel.mock.calls.length > 0);
}

test("an overdue attempt continues for 15 timeouts", () => {
  const listCancelled = offer("tcp");
  vi.advanceTimersByTime(15 * TIMEOUT_MS - 1);
  expect(listCancelled()).toEqual([false]);
  vi.advanceTimersByTime(1);
  expect(listCancelled()).toEqual([true]);
});

test("of the attempts that have come furthest, the oldest continues", () => {
  expect(offer("tcp", "tls", "tls", "lookup")()).toEqual([true, false, true, true]);
});

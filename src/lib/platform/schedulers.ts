/** Schedules callbacks and cancels timers, even while a test runner has installed fake timers. */
import nodeTimers, { setImmediate } from "node:timers";

type Schedule = (run: () => void) => void;

/** Like `setImmediate`, but unaffected by a test runner's fake timers. */
export const soon = captureScheduler(setImmediate, () => nodeTimers.setImmediate);

/** Like `process.nextTick`, but unaffected by a test runner's fake timers. */
export const nextTick = captureScheduler(process.nextTick, () => process.nextTick);

/** Like `queueMicrotask`, but unaffected by a test runner's fake timers. */
export const microtask = captureScheduler(queueMicrotask, () => queueMicrotask);

/**
 * A queue schedules its flush only once, so a callback that fake timers discard would block it even
 * after they are removed. If the function has been replaced since the import, either version may be
 * the fake. Both then get the callback, and the first to fire runs it.
 */
function captureScheduler(imported: Schedule, getCurrent: () => Schedule): Schedule {
  return (run) => {
    const current = getCurrent();
    if (current === imported) {
      imported(run);
      return;
    }
    let hasRun = false;
    const runOnce = (): void => {
      if (hasRun) return;
      hasRun = true;
      run();
    };
    imported(runOnce);
    current(runOnce);
  };
}

const importedClearTimeout = clearTimeout;

/**
 * A fake `clear` ignores a real timer that was set before the fake was installed. That timer would
 * still fire, or keep the test's process alive.
 */
export function cancelTimer(timer: NodeJS.Timeout | undefined, clear: typeof clearTimeout): void {
  clear(timer);
  if (clear !== importedClearTimeout) importedClearTimeout(timer);
}

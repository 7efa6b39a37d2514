/** The thread of `watchdog.ts`. */
import { writeSync } from "node:fs";
import { workerData } from "node:worker_threads";

/** Time is counted in checks, so that a suspended process does not appear to hang. */
const CHECKS_PER_LIMIT = 10;

const { seconds, message, executions, length, input } = workerData;
let previous = 0;
let checksWithoutProgress = 0;

setInterval(checkProgress, (1_000 * seconds) / CHECKS_PER_LIMIT);

function checkProgress() {
  const current = Atomics.load(executions, 0);
  checksWithoutProgress = current === previous ? checksWithoutProgress + 1 : 0;
  previous = current;
  if (checksWithoutProgress < CHECKS_PER_LIMIT) return;
  const hex = Buffer.from(input.subarray(0, length[0])).toString("hex");
  // `console.log` needs the blocked main thread, and `process.exit` would end only this thread.
  try {
    writeSync(1, `${message} ${hex || '""'}\n`);
  } finally {
    process.kill(process.pid, "SIGKILL");
  }
}

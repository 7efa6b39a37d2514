/** The child's side of `start()` in `served.ts`. */
import { processCpuUs } from "./figures.ts";

/** Answers every message of the parent process with `Counters`, and ends when the parent ends. */
export function answerWithCounters(flushes: () => number = () => 0): void {
  process.on("message", () => process.send?.({ cpuUs: processCpuUs(), flushes: flushes() }));
  process.on("disconnect", () => process.exit());
}

/** The child's side of `start()` in `served.ts`. */
import { processCpuUs } from "./figures.ts";

/** Replies to every message from the parent with `Counters`, and exits when it disconnects. */
export function answerWithCounters(flushes: () => number = () => 0): void {
  process.on("message", () => process.send?.({ cpuUs: processCpuUs(), flushes: flushes() }));
  process.on("disconnect", () => process.exit());
}

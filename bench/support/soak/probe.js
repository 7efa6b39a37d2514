// Loaded into each process that `bench/suites/soak.ts` measures, the command included: tells what
// the process holds after a collection. Needs --expose-gc.
import { readdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

process.on("message", async (message) => {
  if (message !== "measure") return;
  // finalizers run, and pages go back to the system, a while after a collection
  for (let round = 0; round < 3; round++) {
    globalThis.gc();
    await delay(2_000);
  }
  const { heapUsed, rss } = process.memoryUsage();
  process.send({
    heap: heapUsed,
    resident: rss,
    descriptors: readdirSync("/proc/self/fd").length,
    handles: process.getActiveResourcesInfo().length,
  });
});
process.on("disconnect", () => process.exit()); // the benchmark was killed
process.channel.unref();

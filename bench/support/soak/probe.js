// Loaded into each process that `bench/suites/soak.ts` measures, including the server. Reports the
// resources that the process holds after garbage collection. Requires --expose-gc.
import { readdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

process.on("message", async (message) => {
  if (message !== "measure") return;
  // Finalizers run, and pages are returned to the system, some time after a collection.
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

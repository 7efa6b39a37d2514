// Loaded into each process that `bench/suites/soak.ts` measures, including the server. Reports the
// resources that the process holds after garbage collection. Requires --expose-gc.
import { readdirSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";

process.on("message", async (message) => {
  if (message !== "measure") return;
  // A node also writes without callers, so only the lowest counts show what it keeps.
  const descriptors = [];
  const handles = [];
  // Finalizers run, and pages are returned to the system, some time after a collection.
  for (let round = 0; round < 3; round++) {
    globalThis.gc();
    for (let reading = 0; reading < 10; reading++) {
      await delay(200);
      descriptors.push(readdirSync("/proc/self/fd").length);
      handles.push(process.getActiveResourcesInfo().length);
    }
  }
  const { heapUsed, rss } = process.memoryUsage();
  process.send({
    heap: heapUsed,
    resident: rss,
    descriptors: Math.min(...descriptors),
    handles: Math.min(...handles),
  });
});
process.on("disconnect", () => process.exit()); // the benchmark was killed
process.channel.unref();

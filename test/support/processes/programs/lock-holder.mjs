/**
 * Tries to lock a directory once for each line on stdin, and prints `holds` or the error code. It
 * keeps the lock until it is killed or stdin ends.
 */
import { createInterface } from "node:readline";

const [how, directory] = process.argv.slice(2);

const take = {
  lock: async () => {
    const { lockDirectory } = await import("../../../../dist/lib/disk/lock.js");
    return () => lockDirectory(directory);
  },
  // Takes only the lock inside the directory, as if it ran in a separate network namespace.
  inside: async () => {
    const { lockInside } = await import("../../../../dist/lib/disk/lock-inside.js");
    return () => lockInside(directory);
  },
  driver: async () => {
    const { fileDriver } = await import("../../../../dist/index.js");
    return () => fileDriver({ directory, create: true, segmentBytes: 4096 });
  },
};

const attempt = await take[how]();
process.stdout.write("ready\n");
for await (const _ of createInterface(process.stdin)) {
  try {
    await attempt();
    process.stdout.write("holds\n");
  } catch (error) {
    process.stdout.write(`${error.code ?? error}\n`);
  }
}

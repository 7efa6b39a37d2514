/** Runs the RocksDB engine from its sources, for tests that run without a build. */
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import threads, { type WorkerOptions } from "node:worker_threads";
import { build } from "rolldown";

const { Worker } = threads;

/**
 * Compiles the engine's thread into `folder`, and makes every new worker run it.
 * @param workerData overrides what the engine passes to its thread
 * @returns a function that restores the original `Worker`
 */
export async function compileRocksdbThread(
  folder: string,
  workerData: { readonly binding?: string } = {},
): Promise<() => void> {
  const file = join(folder, "worker.mjs");
  await build({ input: "src/paxos/storage/rocksdb/worker.ts", platform: "node", output: { file } });
  replaceWorker(
    class extends Worker {
      constructor(_: string | URL, options?: WorkerOptions) {
        super(file, { ...options, workerData: { ...options?.workerData, ...workerData } });
      }
    },
  );
  return () => replaceWorker(Worker);
}

function replaceWorker(replacement: typeof Worker): void {
  Object.assign(threads, { Worker: replacement });
  syncBuiltinESMExports();
}

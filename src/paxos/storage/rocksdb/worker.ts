/**
 * The worker thread that runs RocksDB. A separate thread is needed because the binding writes and
 * flushes on the calling thread. Requests are handled one at a time.
 */
import { types } from "node:util";
import { parentPort, workerData } from "node:worker_threads";
import type { RocksRequest, RocksResponse } from "./thread.ts";

/** The part of `@nxtedition/rocksdb` that is used here; the package has no types. */
interface Rocks {
  open(options: { readonly createIfMissing: boolean }): Promise<void>;
  close(): Promise<void>;
  batch(): Batch;
  clear(range: { readonly gte: Uint8Array; readonly lt: Uint8Array }): Promise<void>;
  iterator(options: {
    readonly gte: Uint8Array;
    readonly lt: Uint8Array;
    /** Limits the read-ahead, which is otherwise 1,000 values of any size. */
    readonly highWaterMarkBytes: number;
  }): {
    next(): Promise<readonly [key: Uint8Array, value: Uint8Array] | undefined>;
    close(): Promise<void>;
  };
}

interface Batch {
  put(key: Uint8Array, value: Uint8Array): void;
  /** Unlike `write`, this method leaves the batch open. */
  _writeSync(options: { readonly sync: boolean }): void;
  clear(): void;
}

// A bundler would replace an imported `createRequire` with one that cannot find the binding.
const { createRequire } = process.getBuiltinModule("node:module");

const READ_AHEAD_BYTES = 64 * 1024;

const { location, binding } = workerData as { readonly location: string; readonly binding: string };
const { RocksLevel } = createRequire(import.meta.url)(binding) as {
  readonly RocksLevel: new (location: string, options: object) => Rocks;
};
const db = new RocksLevel(location, { keyEncoding: "buffer", valueEncoding: "buffer" });
/**
 * The batch that every write reuses, and that closes with the database. The binding's
 * `db.batch(operations)` never frees its copy of the data. Even a closed batch keeps its buffer until
 * a full garbage collection, which V8 postpones because it does not know the buffer's size.
 */
let batch: Batch | undefined;

async function execute(request: RocksRequest): Promise<readonly Uint8Array[]> {
  switch (request.type) {
    case "open":
      await db.open({ createIfMissing: true });
      return [];
    case "write":
      batch ??= db.batch();
      try {
        for (const [key, value] of request.puts) batch.put(key, value);
        batch._writeSync({ sync: true });
      } finally {
        batch.clear();
      }
      return [];
    case "read": {
      const iterator = db.iterator({
        gte: Buffer.from(request.from),
        lt: Buffer.from(request.before),
        highWaterMarkBytes: READ_AHEAD_BYTES,
      });
      const found: Uint8Array[] = [];
      let bytes = 0;
      try {
        for (let next = await iterator.next(); next !== undefined; next = await iterator.next()) {
          const [key, value] = next;
          bytes += value.length;
          if (bytes > request.maxBytes && found.length > 0) break;
          found.push(new Uint8Array(key), new Uint8Array(value));
        }
      } finally {
        await iterator.close();
      }
      return found;
    }
    case "clear":
      await db.clear({ gte: Buffer.from(request.from), lt: Buffer.from(request.before) });
      return [];
    case "close":
      await db.close();
      return [];
  }
}

let queue: Promise<void> = Promise.resolve();
parentPort?.on(
  "message",
  ({ number, request }: { readonly number: number; readonly request: RocksRequest }) => {
    queue = queue.then(async () => {
      let response: RocksResponse;
      try {
        response = { number, values: await execute(request) };
      } catch (error) {
        const cause =
          types.isNativeError(error) && types.isNativeError(error.cause)
            ? `: ${error.cause.message}`
            : "";
        response = {
          number,
          error: types.isNativeError(error) ? `${error.message}${cause}` : String(error),
        };
      }
      parentPort?.postMessage(response);
    });
  },
);

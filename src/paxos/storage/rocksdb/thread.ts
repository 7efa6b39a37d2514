/**
 * Runs RocksDB in a worker thread and sends it requests, after checking once that its native
 * binding works on this machine.
 */

import { execFile } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";
import { invalidOption, messageOf } from "../../../lib/base/errors.ts";
import { isErrno } from "../../../lib/disk/disk.ts";

export type RocksRequest =
  | { readonly type: "open" | "close" }
  /** The write is atomic, and is durable before the response is sent. */
  | {
      readonly type: "write";
      readonly puts: readonly (readonly [key: Uint8Array, value: Uint8Array])[];
    }
  /**
   * The response alternates keys and values, in key order. It has as many pairs as fit into
   * `maxBytes` of values, but at least one unless the range is empty.
   */
  | {
      readonly type: "read";
      readonly from: Uint8Array;
      readonly before: Uint8Array;
      readonly maxBytes: number;
    }
  | { readonly type: "clear"; readonly from: Uint8Array; readonly before: Uint8Array };

export interface RocksResponse {
  readonly number: number;
  readonly values?: readonly Uint8Array[];
  readonly error?: string;
}

// A bundler would replace an imported `createRequire` with one that cannot find the binding.
const { createRequire } = process.getBuiltinModule("node:module");

const PACKAGE = "@nxtedition/rocksdb";
/**
 * The only supported release. Writes are flushed by a private method of the binding, and another
 * release could ignore its option `sync` without any error.
 */
const VERSION = "12.2.12";
const INSTALL = `run \`npm install ${PACKAGE}@${VERSION} -E\`, or use the wal engine`;
const PROBE_MS = 60_000;

/**
 * A script that opens a database in a temporary directory. It runs in a child process, because a
 * binding that was built for another processor can crash its process.
 */
const PROBE = `
const { mkdtempSync, rmSync } = require("node:fs");
const { RocksLevel } = require(process.argv[1]);
const directory = mkdtempSync(require("node:path").join(require("node:os").tmpdir(), "tsoracle-probe-"));
(async () => {
  const db = new RocksLevel(directory, { keyEncoding: "buffer", valueEncoding: "buffer" });
  await db.open({ createIfMissing: true });
  db.batch().put(Buffer.from("a"), Buffer.from("b"))._writeSync({ sync: true });
  const value = await db.get(Buffer.from("a"));
  await db.close();
  rmSync(directory, { recursive: true });
  process.stdout.write(String(value));
})();`;

let probed: Promise<string> | undefined;

/**
 * Returns the path of the RocksDB binding. The first call tests the binding in a child process.
 * @throws OracleError TSO_INVALID_OPTION if it is not installed, is another release, or does not
 * work on this machine.
 */
export function checkRocksBinding(): Promise<string> {
  probed ??= probe().catch((error: unknown) => {
    probed = undefined; // retry on the next call, in case the package is installed by then
    throw error;
  });
  return probed;
}

async function probe(): Promise<string> {
  let binding: string;
  try {
    binding = createRequire(import.meta.url).resolve(PACKAGE);
  } catch (error) {
    // A CommonJS bundle has no module URL, and lacks the file of the thread.
    if (isErrno(error, "ERR_INVALID_ARG_VALUE")) {
      throw invalidOption(
        "the rocksdb engine does not work from a bundle: keep the package tsoracle external, or use the wal engine",
        { cause: error },
      );
    }
    throw invalidOption(
      `the rocksdb engine needs the package ${PACKAGE}, which is not installed: ${INSTALL}`,
      {
        cause: error,
      },
    );
  }
  checkVersion(binding);
  try {
    const { stdout } = await promisify(execFile)(process.execPath, ["-e", PROBE, binding], {
      timeout: PROBE_MS,
    });
    if (stdout !== "b") throw new Error(`it printed ${JSON.stringify(stdout)}`);
  } catch (error) {
    throw invalidOption(
      `the rocksdb engine does not work on this machine: ${firstLine(error)}; use the wal engine`,
      {
        cause: error,
      },
    );
  }
  return binding;
}

function checkVersion(binding: string): void {
  const version = readVersion(binding);
  if (version === VERSION) return;
  throw invalidOption(
    `the rocksdb engine needs ${PACKAGE} ${VERSION}, but ${version ?? "an unknown release"} is installed, whose writes are not known to be durable: ${INSTALL}`,
  );
}

function readVersion(binding: string): string | undefined {
  try {
    return createRequire(binding)("./package.json").version;
  } catch {
    return undefined; // The supported release has its manifest next to its entry point.
  }
}

function firstLine(error: unknown): string {
  const { signal, code } = error as { readonly signal?: string | null; readonly code?: unknown };
  if (signal !== null && signal !== undefined) return `${PACKAGE} crashed with ${signal}`;
  return `${PACKAGE} failed (${String(code)}): ${
    messageOf(error)
      .split("\n")
      .find((line) => line.includes("Error")) ?? messageOf(error)
  }`;
}

interface OpenRequest {
  readonly resolve: (values: readonly Uint8Array[]) => void;
  readonly reject: (error: Error) => void;
}

export class RocksThread {
  readonly #worker: Worker;
  readonly #open = new Map<number, OpenRequest>();
  /** The number of the latest request. */
  #requests = 0;
  /** The reason why the thread exited. */
  #exitReason: Error | undefined;

  private constructor(worker: Worker) {
    this.#worker = worker;
    worker.on("message", ({ number, values = [], error }: RocksResponse) => {
      const request = this.#open.get(number);
      this.#open.delete(number);
      if (error === undefined) request?.resolve(values);
      else request?.reject(new Error(error));
    });
    worker.on("error", (error: Error) => this.#onExit(error));
    worker.on("exit", (code) =>
      this.#onExit(new Error(`the RocksDB thread exited with code ${code}`)),
    );
    worker.unref(); // only a pending request keeps the process alive: see `call`
  }

  /** @throws Error if the database cannot be opened. */
  static async open(location: string, binding: string): Promise<RocksThread> {
    const thread = new RocksThread(
      new Worker(new URL("./worker.js", import.meta.url), {
        workerData: { location, binding },
        // The process's flags, such as --import and --input-type, may not work in a thread.
        execArgv: [],
      }),
    );
    try {
      await thread.call({ type: "open" });
      return thread;
    } catch (error) {
      await thread.#worker.terminate();
      throw error;
    }
  }

  call(request: RocksRequest): Promise<readonly Uint8Array[]> {
    if (this.#exitReason !== undefined) return Promise.reject(this.#exitReason);
    this.#requests += 1;
    const number = this.#requests;
    this.#worker.ref();
    return new Promise<readonly Uint8Array[]>((resolve, reject) => {
      this.#open.set(number, { resolve, reject });
      this.#worker.postMessage({ number, request });
    }).finally(() => {
      if (this.#open.size === 0) this.#worker.unref();
    });
  }

  async close(): Promise<void> {
    await this.call({ type: "close" });
    const ended = once(this.#worker, "exit");
    await this.#worker.terminate();
    await ended.catch(() => undefined);
  }

  #onExit(error: Error): void {
    this.#exitReason ??= error;
    for (const { reject } of this.#open.values()) reject(this.#exitReason);
    this.#open.clear();
  }
}

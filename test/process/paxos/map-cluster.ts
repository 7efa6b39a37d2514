import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import {
  type Client,
  credentials,
  makeClientConstructor,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import { permitCluster } from "../../support/first-start.ts";
import { ManagedNode, NodeGroup } from "../../support/processes/node-group.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import type { KeyOperation } from "../../support/simulators/checkers/linearizability.ts";

const EXAMPLE = fileURLToPath(new URL("../../../examples/replicated-map.ts", import.meta.url));
const json = {
  to: (value: unknown): Buffer => Buffer.from(JSON.stringify(value)),
  from: (bytes: Buffer) => JSON.parse(bytes.toString()),
};
const method = (path: string) => ({
  path,
  requestStream: false,
  responseStream: false,

  requestSerialize: json.to,
  requestDeserialize: json.from,
  responseSerialize: json.to,
  responseDeserialize: json.from,
});
const MapClient = makeClientConstructor(
  { put: method("/example.Map/Put"), get: method("/example.Map/Get") },
  "Map",
);
type Call = (
  request: object,
  options: { readonly deadline: number },
  done: (error: ServiceError | null, value: { readonly value?: string }) => void,
) => void;

/** The node's own words for "nothing was done, and never will be". */
const NOT_APPLIED: ReadonlySet<string> = new Set([
  "not-leader",
  "overloaded",
  "aborted",
  "superseded",
  "closed",
  "epoch-differs",
  "too-large",
]);

/** grpc-js's: the request did not leave. */
const UNSENT = /^No connection established/;
/** Between a refusal and the next attempt. */
const PAUSE_MS = 5;
const BACKOFF = { "grpc.max_reconnect_backoff_ms": 100, "grpc.initial_reconnect_backoff_ms": 50 };

export class MapCluster extends NodeGroup {
  /** The node that most recently reported that it leads. */
  lastLeader = 0;
  elections = 0;
  readonly #clients: (Client & Record<"put" | "get", Call>)[] = [];

  static async start(): Promise<MapCluster> {
    const cluster = new MapCluster();
    const ports = await reservePorts(6);
    const peers = [0, 1, 2].map((index) => `${index + 1}=127.0.0.1:${ports[index]}`).join(",");
    for (const index of [0, 1, 2]) {
      const address = `127.0.0.1:${ports[index + 3]}`;
      const directory = join(cluster.processes.directory(), "data");
      if (index === 0) permitCluster(directory);
      const args = ["--import", "tsx", EXAMPLE, String(index + 1), peers, address, directory];
      const spawn = () =>
        cluster.processes.start(args, { program: process.execPath }).onLine("stdout", (line) => {
          if (!line.includes("leads")) return;
          cluster.lastLeader = index;
          cluster.elections += 1;
        });
      cluster.#clients.push(new MapClient(address, credentials.createInsecure(), BACKOFF) as never);
      cluster.nodes.set(index, new ManagedNode(address, spawn));
      cluster.restart(index);
    }
    return cluster;
  }

  get stderr(): string {
    return this.all.map(({ log }) => log).join("");
  }

  /** One attempt at one node. */
  ask(
    index: number,
    name: "put" | "get",
    request: object,
    timeoutMs: number,
  ): Promise<{ readonly error?: ServiceError; readonly value?: string | undefined }> {
    return new Promise((resolve) => {
      this.#clients[index]?.[name](request, { deadline: Date.now() + timeoutMs }, (error, value) =>
        resolve(error === null ? { value: value.value } : { error }),
      );
    });
  }

  /** Every key, as this node has it. */
  async contents(index: number, keys: readonly string[]): Promise<readonly (string | undefined)[]> {
    const values: (string | undefined)[] = [];
    for (const key of keys) {
      for (;;) {
        const { error, value } = await this.ask(index, "get", { key }, 2_000);
        if (error === undefined) {
          values.push(value);
          break;
        }
      }
    }
    return values;
  }

  override end(): Promise<void> {
    for (const client of this.#clients) client.close();
    return super.end();
  }
}

/** Callers that put and get until they are told to stop, each one thing at a time. */
export class MapLoad {
  readonly history: KeyOperation[] = [];
  readonly counts = { put: 0, get: 0, unknown: 0, refused: 0 };
  readonly #cluster: MapCluster;
  readonly #keys: readonly string[];
  readonly #random: () => number;
  readonly #workers: Promise<void>[];
  #stopping = false;
  #values = 0;

  constructor(
    cluster: MapCluster,
    {
      keys,
      workers,
      random,
    }: {
      readonly keys: readonly string[];
      readonly workers: number;
      readonly random: () => number;
    },
  ) {
    this.#cluster = cluster;
    this.#keys = keys;
    this.#random = random;
    this.#workers = Array.from({ length: workers }, () => this.#work());
  }

  get done(): number {
    return this.counts.put + this.counts.get;
  }

  async stop(): Promise<void> {
    this.#stopping = true;
    await Promise.all(this.#workers);
  }

  async #work(): Promise<void> {
    while (!this.#stopping) {
      const key = this.#keys[Math.floor(this.#random() * this.#keys.length)] ?? "";
      if (this.#random() < 0.5) await this.#put(key);
      else await this.#get(key);
    }
  }

  async #put(key: string): Promise<void> {
    this.#values += 1;
    const value = `value ${this.#values}`;
    for (;;) {
      const invokedAt = now();
      const { error } = await this.#cluster.ask(this.#someone(), "put", { key, value }, 2_000);
      if (error === undefined) {
        this.counts.put += 1;
        this.history.push({ key, type: "write", value, invokedAt, returnedAt: now() });
        return;
      }
      if (
        error.code === status.UNAVAILABLE &&
        (NOT_APPLIED.has(error.details) || UNSENT.test(error.details))
      ) {
        this.counts.refused += 1;
        if (this.#stopping) return;
        await delay(PAUSE_MS);
        continue;
      }
      this.counts.unknown += 1;
      this.history.push({ key, type: "write", value, invokedAt });
      return;
    }
  }

  async #get(key: string): Promise<void> {
    const invokedAt = now();
    const { error, value } = await this.#cluster.ask(this.#someone(), "get", { key }, 2_000);
    if (error !== undefined) return delay(PAUSE_MS);
    this.counts.get += 1;
    this.history.push({
      key,
      type: "read",
      result: value === undefined ? [] : [value],
      invokedAt,
      returnedAt: now(),
    });
  }

  /** Mostly the leader. */
  #someone(): number {
    return this.#random() < 0.7 ? this.#cluster.lastLeader : Math.floor(this.#random() * 3);
  }
}

/** One clock for all, in microseconds. */
function now(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

/**
 * Measures how long a client that knows all three nodes waits for the next decided entry after the
 * leader is killed with SIGKILL. Alternates between `examples/replicated-map.ts` and etcd with its
 * defaults. Each node is a process, whose pid is printed. Prints JSON lines; `bench/README.md`
 * explains them.
 *
 *     npm run bench -- log-failover --rounds 20
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client, credentials } from "@grpc/grpc-js";
import { type BenchCluster, startEtcd, startMap } from "../support/clusters.ts";
import { percentiles } from "../support/figures.ts";
import { ETCD_PUT, MAP_PUT } from "../support/puts.ts";
import type { Method } from "../support/raw-caller.ts";

/** The highest acceptable median. */
const AIM_MS = 300;
/**
 * The deadline of one attempt. It is shorter than any election, so that little time is lost on an
 * unresponsive node.
 */
const ATTEMPT_MS = 200;
/** The number of puts before the leader is killed. */
const WARM_PUTS = 50;
/** The time for the killed node to restart and catch up before the next one is killed. */
const REST_MS = 1_500;
const identity = (bytes: Buffer): Buffer => bytes;

/**
 * Tries a put on each node in turn until it is decided, starting with the node that responded last.
 */
class Putter {
  readonly #clients: readonly Client[];
  readonly #method: Method;
  #at = 0;

  constructor(cluster: BenchCluster, method: Method) {
    const options = {
      "grpc.initial_reconnect_backoff_ms": 50,
      "grpc.max_reconnect_backoff_ms": 50,
      "grpc.enable_retries": 0,
    };
    this.#clients = cluster.nodes.map(
      ({ address }) => new Client(address, credentials.createInsecure(), options),
    );
    this.#method = method;
  }

  /** Returns the duration of the put in milliseconds. */
  async put(): Promise<number> {
    const began = performance.now();
    while (!(await this.#attempt())) {
      this.#at += 1;
      if (this.#at % this.#clients.length === 0) await delay(1);
    }
    return performance.now() - began;
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }

  #attempt(): Promise<boolean> {
    const { path, request } = this.#method;
    const client = this.#clients[this.#at % this.#clients.length];
    return new Promise((resolve) => {
      client?.makeUnaryRequest(
        path,
        identity,
        identity,
        request,
        { deadline: Date.now() + ATTEMPT_MS },
        (error) => resolve(error === null),
      );
    });
  }
}

/** A cluster, its client, and how long each round took. */
class Failovers {
  readonly #what: string;
  readonly #cluster: BenchCluster;
  readonly #putter: Putter;
  readonly #timesMs: number[] = [];

  constructor(what: string, cluster: BenchCluster, method: Method) {
    this.#what = what;
    this.#cluster = cluster;
    this.#putter = new Putter(cluster, method);
  }

  async round(): Promise<void> {
    for (let put = 0; put < WARM_PUTS; put++) await this.#putter.put();
    const killed = await this.#cluster.leader();
    const { name, process: child } = this.#cluster.nodes[killed] ?? {};
    child?.kill("SIGKILL");
    const ms = await this.#putter.put();
    this.#timesMs.push(ms);
    console.log(
      JSON.stringify({
        line: "failover",
        what: this.#what,
        round: this.#timesMs.length,
        killed: name,
        ms: Math.round(ms),
      }),
    );
    this.#cluster.restart(killed);
    await delay(REST_MS);
  }

  async end(): Promise<number> {
    const { p50Us: medianMs, p99Us: p99Ms } = percentiles(new Float64Array(this.#timesMs));
    console.log(
      JSON.stringify({
        line: "failovers",
        what: this.#what,
        rounds: this.#timesMs.length,
        medianMs: Math.round(medianMs),
        p99Ms: Math.round(p99Ms),
      }),
    );
    this.#putter.close();
    await this.#cluster.close();
    return medianMs;
  }
}

const { values } = parseArgs({ options: { rounds: { type: "string", default: "20" } } });
const rounds = Number(values.rounds);
if (!(rounds >= 1))
  throw new RangeError(`--rounds ${values.rounds} must be a number of at least 1`);
const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
try {
  const map = new Failovers("replicated-map", await startMap(join(directory, "map")), MAP_PUT);
  const etcdCluster = await startEtcd(join(directory, "etcd"));
  const etcd = etcdCluster === undefined ? undefined : new Failovers("etcd", etcdCluster, ETCD_PUT);
  for (let round = 0; round < rounds; round++) {
    await map.round();
    await etcd?.round();
  }
  const medianMs = await map.end();
  await etcd?.end();
  console.log(
    JSON.stringify({
      line: "aim",
      what: "replicated-map",
      figure: "medianMs",
      atMost: AIM_MS,
      met: medianMs <= AIM_MS,
    }),
  );
} finally {
  rmSync(directory, { recursive: true, force: true });
}

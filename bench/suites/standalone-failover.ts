/**
 * Measures how long a client that calls `getTs()` continuously receives no timestamp after the
 * leader is killed, or stopped with SIGTERM. Uses three `tsoracle serve paxos` processes, or two
 * processes of `serve postgres` or `serve etcd`, with their defaults. Prints JSON lines;
 * `bench/README.md` explains them.
 *
 *     npm run bench -- standalone-failover --rounds 20
 *     npm run bench -- standalone-failover --driver postgres --rounds 5
 *     npm run bench -- standalone-failover --driver etcd --signal SIGTERM --sequences 1000
 */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client, credentials, type ServiceError } from "@grpc/grpc-js";
import { OracleClient } from "tsoracle/client";
import { type BenchCluster, startEtcd } from "../support/clusters.ts";
import { median } from "../support/figures.ts";
import {
  startOracleCluster,
  startOraclesOnEtcd,
  startOraclesOnPostgres,
} from "../support/oracle-nodes.ts";
import { startPostgres } from "../support/postgres.ts";

/** The highest acceptable median. On a store, a killed server's lease lasts 3 s. */
const AIM_MS = {
  paxos: { SIGKILL: 400, SIGTERM: 400 },
  postgres: { SIGKILL: 4_000, SIGTERM: 400 },
  etcd: { SIGKILL: 4_000, SIGTERM: 100 },
} as const;
/** The pause after the killed node has restarted, before the next one is killed. */
const REST_MS = 1_500;

/** Calls `getTs()` continuously, and detects the first timestamp of each new epoch. */
class EpochWatcher {
  readonly #client: OracleClient;
  readonly #calls: Promise<void>;
  #epoch = -1n;
  #onNewEpoch = (): void => undefined;
  #ended = false;

  constructor(cluster: BenchCluster) {
    this.#client = OracleClient.connect(cluster.nodes.map(({ address }) => address));
    this.#calls = this.#call();
  }

  /** Resolves with the first timestamp of a new epoch. */
  nextEpoch(): Promise<void> {
    return new Promise((resolve) => {
      this.#onNewEpoch = resolve;
    });
  }

  async close(): Promise<void> {
    this.#ended = true;
    await this.#calls;
    await this.#client.close();
  }

  async #call(): Promise<void> {
    while (!this.#ended) {
      const { epoch } = await this.#client.getTsRange(1);
      if (epoch === this.#epoch) continue;
      this.#epoch = epoch;
      this.#onNewEpoch();
    }
  }
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "20" },
    driver: { type: "string", default: "paxos" },
    signal: { type: "string", default: "SIGKILL" },
    sequences: { type: "string", default: "0" },
  },
});
const driver = oneOf("driver", values.driver, ["paxos", "postgres", "etcd"] as const);
const signal = oneOf("signal", values.signal, ["SIGKILL", "SIGTERM"] as const);
const rounds = Number(values.rounds);
if (!(rounds >= 1))
  throw new RangeError(`--rounds ${values.rounds} must be a number of at least 1`);
const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
const members = driver === "etcd" ? await startEtcd(join(directory, "members")) : undefined;
const cluster = await startOracles();
try {
  await makeSequences(cluster, Number(values.sequences));
  const watcher = new EpochWatcher(cluster);
  await watcher.nextEpoch(); // the first leader
  const timesMs: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    await delay(REST_MS);
    const killed = await cluster.leader();
    const next = watcher.nextEpoch();
    const began = performance.now();
    cluster.nodes[killed]?.process.kill(signal);
    await next;
    const ms = performance.now() - began;
    timesMs.push(ms);
    console.log(
      JSON.stringify({
        line: "failover",
        round,
        killed: cluster.nodes[killed]?.name,
        ms: Math.round(ms),
      }),
    );
    const { process: ending } = cluster.nodes[killed] ?? {};
    if (ending?.exitCode === null && ending.signalCode === null) await once(ending, "exit");
    cluster.restart(killed);
    await follows(cluster.nodes[killed]?.address ?? "");
  }
  await watcher.close();
  const atMost = AIM_MS[driver][signal];
  const [medianMs, worstMs] = [median(timesMs), Math.max(...timesMs)];
  console.log(
    JSON.stringify({
      line: "failovers",
      driver,
      signal,
      rounds,
      medianMs: Math.round(medianMs),
      worstMs: Math.round(worstMs),
    }),
  );
  console.log(JSON.stringify({ line: "aim", figure: "medianMs", atMost, met: medianMs <= atMost }));
} finally {
  await cluster.close();
  await members?.close();
  rmSync(directory, { recursive: true });
}

async function startOracles(): Promise<BenchCluster> {
  const place = { directory: join(directory, "nodes") };
  if (driver === "paxos") return startOracleCluster(place);
  const url = driver === "postgres" ? await startPostgres() : undefined;
  if (url !== undefined) return startOraclesOnPostgres(place, url);
  if (members === undefined) throw new Error(`${driver} is not installed`);
  const endpoints = members.nodes.map(({ address }) => address);
  return startOraclesOnEtcd(place, endpoints);
}

function oneOf<T extends string>(flag: string, value: string, known: readonly T[]): T {
  const found = known.find((each) => each === value);
  if (found === undefined) throw new RangeError(`--${flag} ${value} is not ${known.join(" or ")}`);
  return found;
}

async function makeSequences(nodes: BenchCluster, count: number): Promise<void> {
  const client = OracleClient.connect(nodes.nodes.map(({ address }) => address));
  for (let at = 0; at < count; at += 100) {
    const keys = Array.from({ length: Math.min(100, count - at) }, (_, each) => `key ${at + each}`);
    await client.getSeqBatch(keys.map((key) => ({ key, count: 1 })));
  }
  await client.close();
}

/** Resolves once the node at `address` redirects callers to a leader. */
async function follows(address: string): Promise<void> {
  const client = new Client(address, credentials.createInsecure(), {
    "grpc.max_reconnect_backoff_ms": 100,
  });
  const bytes = (buffer: Buffer): Buffer => buffer;
  const hint = (): Promise<number> =>
    new Promise((resolve) => {
      client.makeUnaryRequest(
        "/tsoracle.v1.TsoService/GetTs",
        bytes,
        bytes,
        Buffer.of(0x08, 1),
        (error: ServiceError | null) => {
          resolve(error?.metadata.get("tsoracle-leader-hint-bin")[0]?.length ?? 0);
        },
      );
    });
  while ((await hint()) === 0) await delay(20);
  client.close();
}

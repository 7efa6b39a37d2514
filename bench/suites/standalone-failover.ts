import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { OracleClient } from "tsoracle/client";
import { parseDuration } from "../../src/cli/options/values.ts";
import type { PeerLinks } from "../../test/support/processes/peer-links.ts";
import { type BenchCluster, startEtcd } from "../support/clusters.ts";
import { Caller, follows } from "../support/failover.ts";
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
/** The aims for a paused leader: after the election, and in all if the election timeout is short. */
const PAUSE_AIM = { afterElectionMs: 300, ms: 1_000, electionTimeoutMs: 300 };
const STALL_AIM_MS = 2_000;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "20" },
    driver: { type: "string", default: "paxos" },
    signal: { type: "string" },
    stall: { type: "string" },
    "election-timeout": { type: "string" },
    sequences: { type: "string", default: "0" },
  },
});
const driver = oneOf("driver", values.driver, ["paxos", "postgres", "etcd"] as const);
const signal = oneOf("signal", values.signal ?? "SIGKILL", [
  "SIGKILL",
  "SIGTERM",
  "SIGSTOP",
] as const);
const stall =
  values.stall === undefined
    ? undefined
    : oneOf("stall", values.stall, ["once", "lasting"] as const);
const electionTimeout = values["election-timeout"];
const electionTimeoutMs =
  electionTimeout === undefined ? undefined : parseDuration(electionTimeout);
if (stall !== undefined && values.signal !== undefined) {
  throw new RangeError("--stall and --signal cannot be combined");
}
if (driver !== "paxos" && (stall ?? electionTimeout) !== undefined) {
  throw new RangeError(`--stall and --election-timeout need --driver paxos, not ${driver}`);
}
const rounds = Number(values.rounds);
if (!(rounds >= 1)) {
  throw new RangeError(`--rounds ${values.rounds} must be a number of at least 1`);
}
const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
const members = driver === "etcd" ? await startEtcd(join(directory, "members")) : undefined;
/** When a node last logged that it serves. */
let servingAt = 0;
const cluster = await startOracles();
try {
  await makeSequences(cluster, Number(values.sequences));
  const client = OracleClient.connect(cluster.nodes.map(({ endpoint }) => endpoint));
  // Timestamps need no replication while their window lasts, so they would not notice a stall.
  const caller = new Caller<Answer>(() =>
    stall === undefined ? client.getTsRange(1) : client.getSeq("failover", 1),
  );
  await caller.nextCall(); // the first leader
  const results: Failover[] = [];
  for (let round = 1; round <= rounds; round++) {
    await delay(REST_MS);
    const index = await cluster.leader();
    const result = await disturb(index, caller);
    results.push(result);
    print({ line: "failover", round, killed: `node-${index + 1}`, ...result });
    await repair(index);
  }
  await caller.close();
  await client.close();
  summarise(results);
} finally {
  await cluster.close();
  await members?.close();
  rmSync(directory, { recursive: true });
}

interface Answer {
  readonly epoch: bigint;
}

interface Failover {
  /** From the fault to the caller's next answer. */
  readonly ms: number;
  /** From the fault until a new leader served, if there was one. */
  readonly electionMs: number | undefined;
}

async function disturb(index: number, caller: Caller<Answer>): Promise<Failover> {
  const before = await caller.nextCall();
  const answered =
    stall === undefined
      ? caller.nextAnswer(({ epoch }) => epoch !== before.epoch)
      : caller.nextCall();
  const began = performance.now();
  if (stall === undefined) cluster.nodes[index]?.signal(signal);
  else cluster.links?.stall(index + 1, "bulk", { isLasting: stall === "lasting" });
  await answered;
  const ms = Math.round(performance.now() - began);
  await delay(REST_MS / 10); // The log line may arrive after the answer.
  return { ms, electionMs: servingAt > began ? Math.round(servingAt - began) : undefined };
}

async function repair(index: number): Promise<void> {
  const node = cluster.nodes[index];
  if (stall !== undefined || node === undefined) return cluster.links?.heal();
  if (signal === "SIGSTOP") {
    node.signal("SIGCONT");
  } else {
    await node.process.ended;
    node.launch();
  }
  await follows(node);
}

function summarise(results: readonly Failover[]): void {
  const timesMs = results.map(({ ms }) => ms);
  const elected = results.flatMap(({ ms, electionMs }) =>
    electionMs === undefined ? [] : [{ electionMs, afterMs: ms - electionMs }],
  );
  const figures = {
    medianMs: median(timesMs),
    worstMs: Math.max(...timesMs),
    medianElectionMs: median(elected.map(({ electionMs }) => electionMs)),
    medianAfterElectionMs: median(elected.map(({ afterMs }) => afterMs)),
  };
  const fault = stall === undefined ? { signal } : { stall };
  const elections = elected.length;
  print({ line: "failovers", driver, ...fault, electionTimeoutMs, rounds, elections, ...figures });
  const aim = (figure: keyof typeof figures, atMost: number): void =>
    print({ line: "aim", figure, atMost, met: figures[figure] <= atMost });
  if (stall !== undefined) aim("medianMs", STALL_AIM_MS);
  else if (signal !== "SIGSTOP") aim("medianMs", AIM_MS[driver][signal]);
  else aim("medianAfterElectionMs", PAUSE_AIM.afterElectionMs);
  const isShort =
    electionTimeoutMs !== undefined && electionTimeoutMs <= PAUSE_AIM.electionTimeoutMs;
  if (signal === "SIGSTOP" && isShort) aim("medianMs", PAUSE_AIM.ms);
}

/** Prints a JSON line. Numbers are rounded, and those that were not measured are left out. */
function print(fields: object): void {
  const round = (_: string, value: unknown): unknown => {
    if (typeof value !== "number") return value;
    return Number.isNaN(value) ? undefined : Math.round(value);
  };
  console.log(JSON.stringify(fields, round));
}

async function startOracles(): Promise<BenchCluster & { readonly links?: PeerLinks | undefined }> {
  const place = {
    directory: join(directory, "nodes"),
    flags: ["--no-metrics", ...(electionTimeout ? ["--election-timeout", electionTimeout] : [])],
    onLog: (line: string): void => {
      if (line.includes('"event":"serving"')) servingAt = performance.now();
      else if (!/"level":"(?:info|warn)"/.test(line)) console.error(line);
    },
  };
  if (driver === "paxos") return startOracleCluster(place, { hasProxies: stall !== undefined });
  const url = driver === "postgres" ? await startPostgres() : undefined;
  if (url !== undefined) return startOraclesOnPostgres(place, url);
  if (members === undefined) throw new Error(`${driver} is not installed`);
  const endpoints = members.nodes.map(({ endpoint }) => endpoint);
  return startOraclesOnEtcd(place, endpoints);
}

function oneOf<T extends string>(flag: string, value: string, known: readonly T[]): T {
  const found = known.find((each) => each === value);
  if (found === undefined) throw new RangeError(`--${flag} ${value} is not ${known.join(" or ")}`);
  return found;
}

async function makeSequences(nodes: BenchCluster, count: number): Promise<void> {
  const client = OracleClient.connect(nodes.nodes.map(({ endpoint }) => endpoint));
  for (let at = 0; at < count; at += 100) {
    const keys = Array.from({ length: Math.min(100, count - at) }, (_, each) => `key ${at + each}`);
    await client.getSeqBatch(keys.map((key) => ({ key, count: 1 })));
  }
  await client.close();
}

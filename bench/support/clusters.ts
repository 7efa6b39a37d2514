/** Clusters of processes on this machine, for benchmarks that compare replicated logs. */

import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { ManagedNode } from "../../test/support/processes/node-group.ts";
import { reservePorts } from "../../test/support/processes/ports.ts";
import { Running } from "../../test/support/processes/server-process.ts";
import { until } from "../../test/support/until.ts";
import type { AppOptions } from "./app-node.ts";
import { startLinks } from "./arrivals/links.ts";
import { ETCD_SERVER } from "./etcd/program.ts";

export interface BenchCluster {
  readonly nodes: readonly ManagedNode[];
  /** Returns the index of the last known leader. Waits until there is one. */
  leader(): Promise<number>;
  close(): Promise<void>;
}

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const NODES = [0, 1, 2];
const ETCD_STATUS_MS = 1_000;

/** Three processes of `app-node.ts` with archives, which keep their addresses when they restart. */
export async function startApplication(
  directory: string,
  electionTimeoutMs: number,
  nodeFlags: readonly string[] = [],
): Promise<BenchCluster> {
  const addresses = (await reservePorts(6)).map((port) => `127.0.0.1:${port}`);
  const peers = NODES.map((index) => `${index + 1}=${addresses[index]}`).join(",");
  return startCluster("application", {
    directory,
    endpoints: addresses.slice(3),
    spawn: (index, listen) => {
      const id = String(index + 1);
      const options: AppOptions = { listen, electionTimeoutMs, hasArchive: true };
      const args = [
        ...[...nodeFlags, "--import", "tsx", "bench/support/app-node.ts"],
        ...[id, peers, join(directory, id), addresses[index] ?? "", JSON.stringify(options)],
      ];
      return new Running(args, { program: process.execPath, cwd: ROOT });
    },
    leader: /^leads$/,
  });
}

/**
 * Starts three members of etcd, which `buildEtcd` must have provided.
 * @param delayMs between the nodes, in each direction
 * @param flags replace default settings
 */
export async function startEtcd(
  directory: string,
  delayMs = 0,
  flags: readonly string[] = [],
): Promise<BenchCluster> {
  const ports = await reservePorts(6);
  const links = await startLinks(ports.slice(0, 3), delayMs);
  const advertised = links.ports.map((port) => `http://127.0.0.1:${port}`);
  const cluster = advertised.map((url, index) => `etcd-${index + 1}=${url}`).join(",");
  const isNew = new Set(NODES);
  const spawn = (index: number): Running => {
    const peer = `http://127.0.0.1:${ports[index]}`;
    const client = `http://127.0.0.1:${ports[index + 3]}`;
    const name = `etcd-${index + 1}`;
    const args = [
      ...["--name", name, "--data-dir", join(directory, name), "--log-level", "error"],
      ...["--listen-peer-urls", peer, "--initial-advertise-peer-urls", advertised[index] ?? peer],
      ...["--listen-client-urls", client, "--advertise-client-urls", client],
      ...["--initial-cluster", cluster],
      ...["--initial-cluster-state", isNew.delete(index) ? "new" : "existing"],
      ...flags,
    ];
    return new Running(args, { program: ETCD_SERVER });
  };
  const endpoints = ports.slice(3).map((port) => `127.0.0.1:${port}`);
  const leader = () => until("etcd has a leader", () => findEtcdLeader(endpoints), 50);
  const members = await startCluster("etcd", { directory, endpoints, spawn, leader });
  return { ...members, close: () => members.close().then(() => links.close()) };
}

interface ClusterOptions {
  /** Created before the nodes start. */
  readonly directory: string;
  readonly endpoints: readonly string[];
  readonly spawn: (index: number, endpoint: string) => Running;
  /** Matches the line that a new leader prints, or finds the leader's index. */
  readonly leader: RegExp | (() => Promise<number>);
  /** Stops the nodes with SIGTERM instead of SIGKILL, so that they can write a CPU profile. */
  readonly isGraceful?: boolean;
}

/** Resolves once a node is leader. */
export async function startCluster(
  what: string,
  { directory, endpoints, spawn, leader, isGraceful }: ClusterOptions,
): Promise<BenchCluster> {
  mkdirSync(directory, { recursive: true });
  let announced: number | undefined;
  const nodes = endpoints.map((endpoint, index) => {
    const read = (line: string): void => {
      if (leader instanceof RegExp && leader.test(line)) announced = index;
    };
    return new ManagedNode(endpoint, () =>
      spawn(index, endpoint).onLine("stdout", read).onLine("stderr", read),
    );
  });
  const pids = nodes.map((node) => node.launch().pid);
  console.log(JSON.stringify({ line: "cluster", what, pids }));
  const findAnnounced = (): number | undefined => {
    for (const node of nodes) node.check();
    return announced;
  };
  const cluster: BenchCluster = {
    nodes,
    leader: leader instanceof RegExp ? () => until(`${what} has a leader`, findAnnounced) : leader,
    close: async () => {
      for (const node of nodes) await (isGraceful ? node.stop() : node.kill());
    },
  };
  await cluster.leader();
  return cluster;
}

/** Returns the index of the leader, if all members answer and agree on it. */
async function findEtcdLeader(endpoints: readonly string[]): Promise<number | undefined> {
  const statuses = await Promise.all(endpoints.map(readEtcdStatus));
  const leader = statuses[0]?.leader;
  if (leader === undefined || statuses.some((each) => each?.leader !== leader)) return undefined;
  return statuses.findIndex((each) => each?.header.member_id === leader);
}

/** The JSON gateway has 64-bit IDs as strings, and omits `leader` if there is none. */
interface EtcdStatus {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
}

async function readEtcdStatus(endpoint: string): Promise<EtcdStatus | undefined> {
  try {
    const response = await fetch(`http://${endpoint}/v3/maintenance/status`, {
      method: "POST",
      body: "{}",
      signal: AbortSignal.timeout(ETCD_STATUS_MS),
    });
    return JSON.parse(await response.text());
  } catch {
    // The member is not responding yet.
    return undefined;
  }
}

/** Returns the total CPU time of all nodes in microseconds. Linux counts in ticks of 10 ms. */
export function clusterCpuUs({ nodes }: BenchCluster): number {
  return nodes.reduce((sum, { process: child }) => {
    const fields = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * 10_000;
  }, 0);
}

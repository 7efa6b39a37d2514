/** Clusters of processes on this machine, for benchmarks that compare replicated logs. */

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { ManagedNode } from "../../test/support/processes/node-group.ts";
import { reservePorts } from "../../test/support/processes/ports.ts";
import { Running } from "../../test/support/processes/server-process.ts";
import { until } from "../../test/support/until.ts";
import type { AppOptions } from "./app-node.ts";
import { startLinks } from "./arrivals/links.ts";
import { programsOf } from "./installed.ts";

export interface BenchCluster {
  readonly nodes: readonly ManagedNode[];
  /** Returns the index of the last known leader. Waits until there is one. */
  leader(): Promise<number>;
  close(): Promise<void>;
}

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const NODES = [0, 1, 2];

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
 * Starts three nodes of Debian's etcd, or of the binary in ETCD.
 * @param delayMs between the nodes, in each direction
 * @param flags replace default settings
 * @returns undefined, after printing the reason, if etcd cannot be installed.
 */
export async function startEtcd(
  directory: string,
  delayMs = 0,
  flags: readonly string[] = [],
): Promise<BenchCluster | undefined> {
  if (programsOf("etcd", ["etcd", "etcdctl"], ["etcd-server", "etcd-client"]) === undefined) {
    return undefined;
  }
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
    return new Running(args, { program: process.env["ETCD"] ?? "etcd" });
  };
  const endpoints = ports.slice(3).map((port) => `127.0.0.1:${port}`);
  const leader = () => etcdLeader(endpoints.join(","), ports);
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

async function etcdLeader(endpoints: string, ports: readonly number[]): Promise<number> {
  for (;;) {
    try {
      const out = execFileSync(
        "etcdctl",
        ["--endpoints", endpoints, "endpoint", "status", "-w", "json"],
        {
          env: { ...process.env, ETCDCTL_API: "3" },
          stdio: ["ignore", "pipe", "ignore"],
        },
      ).toString();
      const found: {
        Endpoint: string;
        Status: { header: { member_id: number }; leader: number };
      }[] = JSON.parse(out);
      const leading = found.find(
        ({ Status: { header, leader } }) => leader !== 0 && header.member_id === leader,
      );
      if (leading !== undefined) {
        return NODES.findIndex((index) => leading.Endpoint.endsWith(`:${ports[index + 3]}`));
      }
    } catch {
      // Some nodes are not responding yet.
    }
    await delay(50);
  }
}

/** Returns the total CPU time of all nodes in microseconds. Linux counts in ticks of 10 ms. */
export function clusterCpuUs({ nodes }: BenchCluster): number {
  return nodes.reduce((sum, { process: child }) => {
    const fields = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * 10_000;
  }, 0);
}

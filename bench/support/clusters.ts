/** Clusters of processes on this machine, for benchmarks that compare replicated logs. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { freePorts } from "../../examples/free-ports.ts";
import { startLinks } from "./arrivals/links.ts";
import { programsOf } from "./installed.ts";

export interface ClusterNode {
  readonly name: string;
  /** The address for clients. */
  readonly address: string;
  readonly process: ChildProcess;
}

export interface BenchCluster {
  readonly nodes: readonly ClusterNode[];
  /** Returns the index of the last known leader. Waits until there is one. */
  leader(): Promise<number>;
  /** Restarts a killed node. */
  restart(index: number): void;
  close(): Promise<void>;
}

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const NODES = [0, 1, 2];

/** Three processes of `examples/replicated-map.ts`. */
export async function startMap(directory: string): Promise<BenchCluster> {
  const ports = await freePorts(6);
  const peers = NODES.map((index) => `${index + 1}=127.0.0.1:${ports[index]}`).join(",");
  const leads = { index: -1 };
  const start = (index: number): ClusterNode => {
    const address = `127.0.0.1:${ports[index + 3]}`;
    const args = [
      "--import",
      "tsx",
      join(ROOT, "examples/replicated-map.ts"),
      String(index + 1),
      peers,
      address,
      join(directory, String(index + 1)),
    ];
    const child = spawn(process.execPath, args, {
      cwd: ROOT,
      stdio: ["ignore", "pipe", "inherit"],
    });
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      if (text.includes("leads")) leads.index = index;
    });
    return { name: `map-${index + 1}`, address, process: child };
  };
  mkdirSync(directory, { recursive: true });
  return clusterOf("replicated-map", start, async () => {
    while (leads.index < 0) await delay(5);
    return leads.index;
  });
}

/**
 * Starts three nodes of Debian's etcd, or of the binary in ETCD, with default settings.
 * @param delayMs between the nodes, in each direction
 * @returns undefined, after printing the reason, if etcd cannot be installed.
 */
export async function startEtcd(directory: string, delayMs = 0): Promise<BenchCluster | undefined> {
  if (programsOf("etcd", ["etcd", "etcdctl"], ["etcd-server", "etcd-client"]) === undefined) {
    return undefined;
  }
  const ports = await freePorts(6);
  const links = await startLinks(ports.slice(0, 3), delayMs);
  const advertised = links.ports.map((port) => `http://127.0.0.1:${port}`);
  const cluster = advertised.map((url, index) => `etcd-${index + 1}=${url}`).join(",");
  const isNew = new Set(NODES);
  mkdirSync(directory, { recursive: true });
  const start = (index: number): ClusterNode => {
    const peer = `http://127.0.0.1:${ports[index]}`;
    const client = `http://127.0.0.1:${ports[index + 3]}`;
    const name = `etcd-${index + 1}`;
    const args = [
      ...[
        "--name",
        name,
        "--data-dir",
        join(directory, name),
        "--listen-peer-urls",
        peer,
        "--initial-advertise-peer-urls",
        advertised[index] ?? peer,
      ],
      ...[
        "--listen-client-urls",
        client,
        "--advertise-client-urls",
        client,
        "--initial-cluster",
        cluster,
      ],
      ...[
        "--initial-cluster-state",
        isNew.delete(index) ? "new" : "existing",
        "--log-level",
        "error",
      ],
    ];
    const child = spawn(process.env["ETCD"] ?? "etcd", args, {
      stdio: ["ignore", "ignore", "ignore"],
    });
    return { name, address: `127.0.0.1:${ports[index + 3]}`, process: child };
  };
  const endpoints = NODES.map((index) => `127.0.0.1:${ports[index + 3]}`).join(",");
  const members = await clusterOf("etcd", start, () => etcdLeader(endpoints, ports));
  return { ...members, close: () => members.close().then(() => links.close()) };
}

/**
 * Resolves once a node is leader. `signal` stops the nodes on close. A node can write a CPU profile
 * only if that signal can be caught.
 */
export async function clusterOf(
  what: string,
  start: (index: number) => ClusterNode,
  leader: () => Promise<number>,
  {
    count = NODES.length,
    signal = "SIGKILL",
  }: { readonly count?: number; readonly signal?: NodeJS.Signals } = {},
): Promise<BenchCluster> {
  const nodes = Array.from({ length: count }, (_, index) => start(index));
  console.log(
    JSON.stringify({ line: "cluster", what, pids: nodes.map((node) => node.process.pid) }),
  );
  await leader();
  return {
    nodes,
    leader,
    restart: (index) => {
      nodes[index] = start(index);
    },
    close: async () => {
      for (const { process: child } of nodes) {
        if (child.exitCode !== null || child.signalCode !== null) continue;
        const ended = once(child, "exit");
        child.kill(signal);
        await ended;
      }
    },
  };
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
export function clusterCpuUs({
  nodes,
}: {
  readonly nodes: readonly Pick<ClusterNode, "process">[];
}): number {
  return nodes.reduce((sum, { process: child }) => {
    const fields = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * 10_000;
  }, 0);
}

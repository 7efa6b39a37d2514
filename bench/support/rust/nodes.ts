/** Starts Rust tsoracle with default settings and state on disk. */
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { reservePorts } from "../../../test/support/processes/ports.ts";
import { type BenchCluster, type ClusterNode, clusterOf } from "../clusters.ts";
import type { OracleNodesOptions } from "../oracle-nodes.ts";
import { RUST_SERVER } from "./programs.ts";

/** `flags` must enable heartbeats, because they identify the leader. */
type Options = Pick<OracleNodesOptions, "directory" | "flags" | "onLog">;

const NODES = [0, 1, 2];
/** A new cluster serves sequences only after these formats are activated. */
const FORMATS = ["5", "6"];

export async function startRustServer(options: Options): Promise<BenchCluster> {
  return startNodes("file", options, await reserveAddresses(1), () => [
    "--state-dir",
    join(options.directory, "state"),
  ]);
}

/** Three nodes with the `openraft` driver, which supports sequences. */
export async function startRustCluster(options: Options): Promise<BenchCluster> {
  const raft = await reserveAddresses(NODES.length);
  const clients = await reserveAddresses(NODES.length);
  const admin = await reserveAddresses(NODES.length);
  const members = NODES.map(
    (index) => `${index + 1}=${raft[index]}/${clients[index]}/${admin[index]}`,
  );
  const cluster = await startNodes("openraft", options, clients, (index) => [
    ...["--id", String(index + 1), "--raft-dir", join(options.directory, String(index + 1))],
    ...["--raft-addr", raft[index] ?? "", "--admin-listen", admin[index] ?? ""],
    ...(index === 0 ? ["--bootstrap", "--members", members.join(",")] : []),
  ]);
  const endpoint = `http://${admin[await cluster.leader()]}`;
  for (const target of FORMATS) {
    execFileSync(RUST_SERVER, [
      ...["admin", "activate-format", "--endpoint", endpoint, "--target", target],
    ]);
  }
  return cluster;
}

async function reserveAddresses(count: number): Promise<readonly string[]> {
  return (await reservePorts(count)).map((port) => `127.0.0.1:${port}`);
}

function startNodes(
  driver: string,
  { directory, flags = [], onLog }: Options,
  addresses: readonly string[],
  args: (index: number) => readonly string[],
): Promise<BenchCluster> {
  let leaderIndex = -1;
  let lastLine = "";
  let hasExited = false;
  const start = (index: number): ClusterNode => {
    const address = addresses[index] ?? "";
    const child = spawn(
      RUST_SERVER,
      ["serve", driver, ...args(index), "--listen", address, "--log", "info", ...flags],
      {
        stdio: ["ignore", "pipe", "pipe"],
        env: { ...process.env, NO_COLOR: "1", RUST_BACKTRACE: "0" },
      },
    );
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on("line", (line) => {
        lastLine = line || lastLine;
        if (/\bserving=true\b/.test(line)) leaderIndex = index;
        onLog?.(line, index);
      });
    }
    child.once("close", () => {
      hasExited = true;
    });
    return { name: `rust-${index + 1}`, address, process: child };
  };
  const leader = async (): Promise<number> => {
    while (leaderIndex < 0 && !hasExited) await delay(5);
    if (hasExited) throw new Error(`${RUST_SERVER} serve ${driver} exited: ${lastLine}`);
    return leaderIndex;
  };
  mkdirSync(directory, { recursive: true });
  return clusterOf(`Rust tsoracle serve ${driver}`, start, leader, { count: addresses.length });
}

/** Starts Rust tsoracle with default settings and state on disk. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { reservePorts } from "../../../test/support/processes/ports.ts";
import { Running } from "../../../test/support/processes/server-process.ts";
import { type BenchCluster, startCluster } from "../clusters.ts";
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
  return startCluster(`Rust tsoracle serve ${driver}`, {
    directory,
    endpoints: addresses,
    spawn: (index, endpoint) => {
      const all = [
        "serve",
        driver,
        ...args(index),
        "--listen",
        endpoint,
        "--log",
        "info",
        ...flags,
      ];
      const read = (line: string) => onLog?.(line, index);
      const env = { NO_COLOR: "1", RUST_BACKTRACE: "0" };
      return new Running(all, { program: RUST_SERVER, env })
        .onLine("stdout", read)
        .onLine("stderr", read);
    },
    leader: /\bserving=true\b/,
  });
}

/**
 * Starts three nodes of either project, with default settings and state on disk. Rust tsoracle uses
 * its `openraft` driver, which supports sequences.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { OracleClient } from "tsoracle/client";
import { freePorts } from "../../../examples/free-ports.ts";
import { clusterCpuUs } from "../clusters.ts";
import { startOracleCluster } from "../oracle-nodes.ts";
import type { OracleServer, SideName } from "./server.ts";

const NODES = [0, 1, 2];
/** A new Rust tsoracle cluster serves sequences only after these formats are activated. */
const FORMATS = ["5", "6"];

/**
 * Starts a cluster. The returned `address` is the leader's.
 * @param program the Rust tsoracle binary
 */
export async function startCluster(
  side: SideName,
  program: string,
  directory: string,
): Promise<OracleServer> {
  return side === "ours" ? startOurs(directory) : startOriginal(program, directory);
}

async function startOurs(directory: string): Promise<OracleServer> {
  const cluster = await startOracleCluster({ directory });
  const address = cluster.nodes[await cluster.leader()]?.address ?? "";
  return served(address, cluster.nodes, () => cluster.close());
}

async function startOriginal(program: string, directory: string): Promise<OracleServer> {
  const ports = await freePorts(3 * NODES.length);
  const at = (index: number, kind: number): string =>
    `127.0.0.1:${ports[NODES.length * kind + index]}`;
  const members = NODES.map(
    (index) => `${index + 1}=${at(index, 0)}/${at(index, 1)}/${at(index, 2)}`,
  ).join(",");
  mkdirSync(directory, { recursive: true });
  let leader = -1;
  let lastLine = "";
  const nodes = NODES.map((index) => {
    const flags = [
      ...["--id", String(index + 1), "--raft-addr", at(index, 0), "--listen", at(index, 1)],
      ...["--admin-listen", at(index, 2), "--raft-dir", join(directory, String(index + 1))],
      ...["--no-metrics", "--log", "info", "--heartbeat-interval", "100ms"],
      ...(index === 0 ? ["--bootstrap", "--members", members] : []),
    ];
    const child = spawn(program, ["serve", "openraft", ...flags], {
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, NO_COLOR: "1" },
    });
    process.once("exit", () => child.kill("SIGKILL"));
    for (const input of [child.stdout, child.stderr])
      createInterface({ input }).on("line", (line) => {
        lastLine = line;
        if (/\bserving=true\b/.test(line)) leader = index;
      });
    return { process: child };
  });
  const client = OracleClient.connect(
    NODES.map((index) => at(index, 1)),
    { deadlineMs: 60_000 },
  );
  try {
    await client.getTs();
  } catch (cause) {
    throw new Error(`the cluster of ${program} does not serve: ${lastLine}`, { cause });
  } finally {
    await client.close();
  }
  while (leader < 0) await delay(10); // the leader's next heartbeat identifies it
  for (const format of FORMATS)
    execFileSync(program, [
      ...["admin", "activate-format", "--endpoint", `http://${at(leader, 2)}`],
      ...["--target", format],
    ]);
  return served(at(leader, 1), nodes, async () => {
    for (const { process: child } of nodes) await kill(child);
  });
}

function served(
  address: string,
  nodes: readonly { readonly process: ChildProcess }[],
  close: () => Promise<void>,
): OracleServer {
  const unused = (): never => {
    throw new TypeError("this method is not available for cluster rows");
  };
  return {
    address,
    cpuUs: () => clusterCpuUs({ nodes }),
    timestampsIssued: unused,
    nextNumber: unused,
    close,
  };
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, "exit");
  child.kill("SIGKILL");
  await ended;
}

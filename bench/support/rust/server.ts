/**
 * Starts a single node of either project, with default settings and state on disk. Both commands
 * accept the same flags.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { OracleClient } from "tsoracle/client";
import { freePorts } from "../../../examples/free-ports.ts";

/** The sides, in the order in which they are measured. */
export const SIDES = ["original", "ours"] as const;
export type SideName = (typeof SIDES)[number];

export interface OracleServer {
  readonly address: string;
  /** Returns the CPU time since startup in microseconds. Linux counts in ticks of 10 ms. */
  cpuUs(): number;
  /** How many timestamps the server has granted, including every call answered before this one. */
  timestampsIssued(): Promise<number>;
  /** Allocates the next number of a sequence. */
  nextNumber(key: string): Promise<bigint>;
  close(): Promise<void>;
}

const HEARTBEAT = "100ms";

/**
 * Resolves once the server has answered a call. The first argument is the program, followed by the
 * arguments that precede `serve`.
 */
export async function startServer(
  [program = "", ...args]: readonly string[],
  directory: string,
): Promise<OracleServer> {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const flags = [
    "--state-dir",
    directory,
    "--listen",
    address,
    "--no-metrics",
    "--log",
    "info",
    "--heartbeat-interval",
    HEARTBEAT,
  ];
  const child = spawn(program, [...args, "serve", "file", ...flags], {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, NO_COLOR: "1" },
  });
  const ended = once(child, "exit");
  process.once("exit", () => child.kill("SIGKILL"));
  const heartbeats = new Heartbeats();
  for (const input of [child.stdout, child.stderr])
    createInterface({ input }).on("line", (line) => heartbeats.read(line));

  const client = OracleClient.connect([address]);
  await Promise.race([
    client.getTs(),
    ended.then(([code]) =>
      Promise.reject(new Error(`${program} exited with ${code}: ${heartbeats.lastLine}`)),
    ),
  ]);
  return {
    address,
    cpuUs: () => {
      const fields =
        readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
      return (Number(fields[11]) + Number(fields[12])) * 10_000;
    },
    timestampsIssued: () => heartbeats.timestampsIssued(),
    nextNumber: async (key) => (await client.getSeq(key)).start,
    close: async () => {
      await client.close();
      child.kill("SIGKILL");
      await ended;
    },
  };
}

/**
 * Reads the heartbeats that a node logs. This project logs the count since startup, and Rust
 * tsoracle logs the count since the previous heartbeat.
 */
class Heartbeats {
  lastLine = "";
  #issued = 0;
  #waiting: (() => void)[] = [];

  read(line: string): void {
    this.lastLine = line;
    const total = /"timestampsIssued":(\d+)/.exec(line)?.[1];
    const more = / ts_issued=(\d+)/.exec(line)?.[1];
    if (total === undefined && more === undefined) return;
    this.#issued = total === undefined ? this.#issued + Number(more) : Number(total);
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  async timestampsIssued(): Promise<number> {
    // Wait for two heartbeats, because the first may have been written before the latest calls.
    for (let heard = 0; heard < 2; heard++)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return this.#issued;
  }
}

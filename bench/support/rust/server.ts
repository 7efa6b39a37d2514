/**
 * A single node of either project, with its defaults and its state on disk. Both commands take the
 * same flags.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { OracleClient } from "tsoracle/client";
import { freePorts } from "../../../examples/free-ports.ts";

/** In the order of their turns. */
export const SIDES = ["original", "ours"] as const;
export type SideName = (typeof SIDES)[number];

export interface OracleServer {
  readonly address: string;
  /** CPU time since it started, us; Linux counts in ticks of 10 ms. */
  cpuUs(): number;
  /** How many timestamps the server has granted, including every call answered before this one. */
  timestampsIssued(): Promise<number>;
  /** Takes the next number of a sequence. */
  nextNumber(key: string): Promise<bigint>;
  close(): Promise<void>;
}

const HEARTBEAT = "100ms";

/**
 * Returns once the server has answered a call. @param command - the program, and arguments before
 * `serve`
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
      Promise.reject(new Error(`${program} ended with ${code}: ${heartbeats.lastLine}`)),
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
 * Reads the heartbeats that a node logs: this project's has the count since the start, the
 * original's the count since the last heartbeat.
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
    // waits for two, because the first may have been written before the latest calls
    for (let heard = 0; heard < 2; heard++)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    return this.#issued;
  }
}

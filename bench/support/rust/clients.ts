/**
 * The clients that call a server, each in a separate process, and a single measurement.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { startChild } from "../served.ts";
import type { RunFigures } from "../sides.ts";
import type { OracleServer } from "./server.ts";

export interface Run {
  readonly calls: number;
  readonly seconds: number;
  /** NaN if the client does not time each call. The same applies to `p99Us`. */
  readonly p50Us: number;
  readonly p99Us: number;
}

export interface Client {
  /** Calls the server continuously for about `seconds`. */
  run(seconds: number): Promise<Run>;
  close(): Promise<void>;
}

export interface Measured {
  readonly perSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  /** CPU time of the server per call. */
  readonly serverCpuUs: number;
}

export type Method = "ts" | "seq";

const WARM_SECONDS = 2;

/** Runs until the JIT compilers have warmed up and h2load's call rate is calibrated. */
export async function warmUp(client: Client): Promise<void> {
  for (const until = performance.now() + WARM_SECONDS * 1000; performance.now() < until; )
    await client.run(WARM_SECONDS / 4);
}

export async function measure(
  client: Client,
  server: OracleServer,
  seconds: number,
): Promise<Measured> {
  await client.run(seconds / 4); // the other side's turn has evicted the caches
  const before = server.cpuUs();
  const { calls, seconds: took, p50Us, p99Us } = await client.run(seconds);
  return { perSecond: calls / took, p50Us, p99Us, serverCpuUs: (server.cpuUs() - before) / calls };
}

/** `OracleClient`, called as in the other benchmarks. */
export async function ourClient(
  method: Method | "claims",
  address: string,
  callers: number,
): Promise<Client> {
  const child = await startChild({
    script: "caller.ts",
    args: [{ ts: "client", seq: "shared", claims: "claimed" }[method], address],
  });
  return {
    run: (seconds) => child.ask<RunFigures>({ callers, seconds }),
    close: () => child.close(),
  };
}

/** Rust tsoracle's client, called by the program in `client/`. */
export async function originalClient(
  program: string,
  method: Method,
  address: string,
  callers: number,
): Promise<Client> {
  const child = spawn(program, [method, `http://${address}`], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const ended = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    run: async (seconds) => {
      child.stdin.write(`${callers} ${seconds}\n`);
      const { done, value } = await lines.next();
      if (done) throw new Error(`${program} exited unexpectedly`);
      return JSON.parse(value) as Run;
    },
    close: async () => {
      child.stdin.end();
      await ended;
    },
  };
}

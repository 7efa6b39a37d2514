/**
 * A counter in a PostgreSQL row. The server uses its defaults, so each commit is flushed before it
 * is acknowledged. The client is PostgreSQL's `pgbench`, which is written in C, so that no client
 * code of this project limits the result.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { freePorts } from "../../examples/free-ports.ts";
import { type Measurement, percentiles } from "./figures.ts";
import { programsOf } from "./installed.ts";
import type { Load, Side } from "./sides.ts";

const TABLE =
  "CREATE TABLE counters (key text PRIMARY KEY, value bigint NOT NULL); INSERT INTO counters VALUES ('k', 0)";
const NEXT = "UPDATE counters SET value = value + 1 WHERE key = 'k' RETURNING value;\n";
const CONNECTIONS_MAX = 300;
const READY_MS = 60_000;

/** @returns undefined, after printing the reason, if PostgreSQL cannot be installed. */
export async function startPostgres(): Promise<Side | undefined> {
  const programs = programsOf(
    "PostgreSQL",
    ["initdb", "postgres", "psql", "pgbench"],
    ["postgresql"],
  );
  if (programs === undefined) return undefined;
  const [initdb = "", postgres = "", psql = "", pgbench = ""] = programs;
  // This is outside the benchmark's directory, because the server's user needs access to it.
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-postgres-"));
  const user = userOf(directory);
  const data = join(directory, "data");
  const [port] = await freePorts(1);
  execFileSync(initdb, ["--pgdata", data, "--username", "bench", "--auth", "trust"], {
    ...user,
    cwd: directory,
    stdio: "ignore",
  });
  const settings = {
    port,
    listen_addresses: "127.0.0.1",
    unix_socket_directories: "",
    max_connections: CONNECTIONS_MAX,
    log_min_messages: "fatal",
  };
  const args = Object.entries(settings).flatMap(([name, value]) => ["-c", `${name}=${value}`]);
  const server = spawn(postgres, ["-D", data, ...args], {
    ...user,
    cwd: directory,
    stdio: ["ignore", "ignore", "inherit"],
  });
  const connection = ["--host", "127.0.0.1", "--port", String(port), "--username", "bench"];
  await createTable(server, psql, connection);
  const script = join(directory, "next.sql");
  writeFileSync(script, NEXT);
  const run = (load: Load): Promise<Measurement> =>
    runPgbench(pgbench, [...connection, "--file", script], join(directory, "log"), load);
  await run({ callers: 64, seconds: 2 });
  return {
    unit: "numbers",
    measure: run,
    close: async () => {
      const ended = once(server, "exit");
      server.kill("SIGINT");
      await ended;
      rmSync(directory, { recursive: true });
    },
  };
}

/** PostgreSQL refuses to run as root, so under root it runs as Debian's `postgres` user. */
function userOf(directory: string): { readonly uid?: number; readonly gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const [uid, gid] = ["-u", "-g"].map((flag) =>
    Number(execFileSync("id", [flag, "postgres"]).toString()),
  );
  if (uid === undefined || gid === undefined) throw new TypeError("id printed nothing");
  chownSync(directory, uid, gid);
  return { uid, gid };
}

/** Creates the table as soon as the server accepts connections. */
async function createTable(
  server: ChildProcess,
  psql: string,
  connection: readonly string[],
): Promise<void> {
  for (const until = performance.now() + READY_MS; ; ) {
    try {
      execFileSync(
        psql,
        [...connection, "--no-psqlrc", "--quiet", "--command", TABLE, "postgres"],
        { stdio: "ignore" },
      );
      return;
    } catch (error) {
      if (server.exitCode !== null || performance.now() > until) throw error;
      await delay(50);
    }
  }
}

/**
 * Runs pgbench, whose duration is in whole seconds. It logs one line per transaction, which starts
 * with the client, the transaction number and the latency in microseconds.
 */
async function runPgbench(
  pgbench: string,
  args: readonly string[],
  logs: string,
  { callers, seconds }: Load,
): Promise<Measurement> {
  rmSync(logs, { recursive: true, force: true });
  mkdirSync(logs);
  const load = [
    "--client",
    String(callers),
    "--time",
    String(Math.max(1, Math.round(seconds))),
    "--protocol",
    "prepared",
    "--no-vacuum",
  ];
  const child = spawn(pgbench, [...args, ...load, "--log", "postgres"], {
    cwd: logs,
    stdio: ["ignore", "pipe", "inherit"],
  });
  let printed = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    printed += text;
  });
  const [code] = await once(child, "close");
  const perSecond = Number(/^tps = ([\d.]+)/m.exec(printed)?.[1]);
  if (code !== 0 || !(perSecond > 0)) throw new Error(`pgbench exited with ${code}: ${printed}`);
  const lines = readdirSync(logs).flatMap((name) =>
    readFileSync(join(logs, name), "utf8").trim().split("\n"),
  );
  const latenciesUs = Float64Array.from(lines, (line) => Number(line.split(" ")[2]));
  return {
    perSecond,
    ...percentiles(latenciesUs),
    flushesPerRequest: Number.NaN,
    otherCores: Number.NaN,
  };
}

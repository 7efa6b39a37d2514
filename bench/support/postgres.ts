/**
 * A counter in a PostgreSQL row. The server uses its defaults, so each commit is flushed before it
 * is acknowledged. The client is PostgreSQL's `pgbench`, which is written in C, so that no client
 * code of this project limits the result.
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startLocalPostgres } from "../../examples/local-postgres.ts";
import { type Measurement, percentiles } from "./figures.ts";
import { programsOf } from "./installed.ts";
import type { Load, Side } from "./sides.ts";

const TABLE =
  "CREATE TABLE counters (key text PRIMARY KEY, value bigint NOT NULL); INSERT INTO counters VALUES ('k', 0)";
const NEXT = "UPDATE counters SET value = value + 1 WHERE key = 'k' RETURNING value;\n";
const SCRIPT = "next.sql";
const CONNECTIONS_MAX = 300;

const findPrograms = () => programsOf("PostgreSQL", ["psql", "pgbench", "pg_ctl"], ["postgresql"]);

/**
 * Starts a server that runs until this process exits.
 * @returns its URL, or undefined, after printing the reason, if PostgreSQL cannot be installed.
 */
export async function startPostgres(): Promise<string | undefined> {
  if (findPrograms() === undefined) return undefined;
  return (await startLocalPostgres(`-c max_connections=${CONNECTIONS_MAX}`)).url;
}

/** Creates the counter in the database at `url`. pgbench keeps its files in `directory`. */
export async function counterRow(url: string, directory: string): Promise<Side> {
  const [psql = "", pgbench = ""] = findPrograms() ?? [];
  execFileSync(psql, ["--no-psqlrc", "--quiet", "--command", TABLE, url]);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, SCRIPT), NEXT);
  const measure = (load: Load): Promise<Measurement> => runPgbench(pgbench, url, directory, load);
  await measure({ callers: 64, seconds: 2 });
  return { unit: "numbers", measure, close: async () => undefined };
}

/**
 * Runs pgbench, whose duration is in whole seconds. It logs one line per transaction, which starts
 * with the client, the transaction number and the latency in microseconds.
 */
async function runPgbench(
  pgbench: string,
  url: string,
  directory: string,
  { callers, seconds }: Load,
): Promise<Measurement> {
  const logs = join(directory, "log");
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
  const child = spawn(pgbench, ["--file", join(directory, SCRIPT), ...load, "--log", url], {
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

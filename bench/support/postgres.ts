/**
 * A counter or a ledger in PostgreSQL. The server uses its defaults, so each commit is flushed before it
 * is acknowledged. The client is PostgreSQL's `pgbench`, which is written in C, so that no client
 * code of this project limits the result.
 */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { startLocalPostgres } from "../../examples/local-postgres.ts";
import { PostgresServer } from "../../test/support/postgres/postgres-server.ts";
import { startLinks } from "./arrivals/links.ts";
import { type Measurement, percentiles } from "./figures.ts";
import { programsOf } from "./installed.ts";
import { COUNTERS, CUSTOMERS } from "./orders.ts";
import type { Load, Side } from "./sides.ts";

const COUNTERS_SCHEMA =
  "CREATE TABLE IF NOT EXISTS counters (key text PRIMARY KEY, value bigint NOT NULL);";
/** The command of the guide. As a function, it holds its locks across no round trip. */
const LEDGER_SCHEMA = `${COUNTERS_SCHEMA}
  CREATE TABLE IF NOT EXISTS invoices
    (id text PRIMARY KEY, customer text, cents int, number bigint, at timestamptz);
  CREATE TABLE IF NOT EXISTS balances (customer text PRIMARY KEY, cents bigint);
  CREATE OR REPLACE FUNCTION issue(text, text, int, text) RETURNS invoices LANGUAGE plpgsql AS $$
  DECLARE invoice invoices; n bigint;
  BEGIN
    SELECT * INTO invoice FROM invoices WHERE id = $1;
    IF FOUND THEN RETURN invoice; END IF;
    INSERT INTO balances VALUES ($2, $3)
      ON CONFLICT (customer) DO UPDATE SET cents = balances.cents + $3;
    UPDATE counters SET value = value + 1 WHERE key = $4 RETURNING value INTO STRICT n;
    INSERT INTO invoices VALUES ($1, $2, $3, n, now()) RETURNING * INTO invoice;
    RETURN invoice;
  END $$;`;
const ONE_COUNTER = "INSERT INTO counters VALUES ('k', 0)";
const MANY_COUNTERS = `INSERT INTO counters SELECT generate_series(1, ${COUNTERS}), 0`;
const DRAW_ID = "\\set id random(1, 1000000000000000)";

const WORKLOADS = {
  counter: {
    kind: "contended",
    schema: COUNTERS_SCHEMA + ONE_COUNTER,
    script: ["UPDATE counters SET value = value + 1 WHERE key = 'k' RETURNING value;"],
  },
  counters: {
    kind: undefined,
    schema: COUNTERS_SCHEMA + MANY_COUNTERS,
    script: [
      `\\set key random(1, ${COUNTERS})`,
      "UPDATE counters SET value = value + 1 WHERE key = :key RETURNING value;",
    ],
  },
  invoice: {
    kind: "contended",
    schema: LEDGER_SCHEMA + ONE_COUNTER,
    script: [
      DRAW_ID,
      `\\set customer random(1, ${CUSTOMERS})`,
      "SELECT issue(:id, :customer, 1200, 'k');",
    ],
  },
  /** Each customer has a separate counter, so the callers share no row. */
  invoices: {
    kind: undefined,
    schema: LEDGER_SCHEMA + MANY_COUNTERS,
    script: [
      DRAW_ID,
      `\\set customer random(1, ${COUNTERS})`,
      "SELECT issue(:id, :customer, 1200, :customer);",
    ],
  },
} as const;

export type Workload = keyof typeof WORKLOADS;

const SCRIPT = "next.sql";
const CONNECTIONS_MAX = 300;
/** The duration of a run includes the time to connect, so this much is added for each caller. */
const CONNECT_SECONDS = 0.02;

const findPrograms = () => programsOf("PostgreSQL", ["psql", "pgbench", "pg_ctl"], ["postgresql"]);

/**
 * Starts a server that runs until this process exits.
 * @returns its URL, or undefined, after printing the reason, if PostgreSQL cannot be installed.
 */
export async function startPostgres(): Promise<string | undefined> {
  if (findPrograms() === undefined) return undefined;
  return (await startLocalPostgres(`-c max_connections=${CONNECTIONS_MAX}`)).url;
}

/**
 * Starts a server whose commits wait for the flush of one replica.
 * @param delayMs between the two, in each direction
 */
export async function startReplicated(
  delayMs = 0,
): Promise<{ url: string; close(): Promise<void> }> {
  const defaults = { settings: { shared_buffers: "128MB" }, walSegmentMib: 16 };
  const primary = await PostgresServer.start(defaults);
  const replica = await primary.replica({ isSynchronous: true });
  const links = await startLinks([primary.port], delayMs);
  const [port] = links.ports;
  const { name } = await primary.untilRow(
    "select application_name as name from pg_stat_replication",
  );
  await replica.set(
    "primary_conninfo",
    `host=127.0.0.1 port=${port} user=postgres application_name=${name}`,
  );
  await replica.untilRow(
    "select from pg_stat_wal_receiver where sender_port = $1 and status = 'streaming'",
    [port],
  );
  const close = async (): Promise<void> => {
    for (const each of [replica, primary, links]) await each.close();
  };
  return { url: primary.url, close };
}

/** Creates the tables in the database at `url`. pgbench keeps its files in `directory`. */
export async function postgresSide(
  workload: Workload,
  url: string,
  directory: string,
): Promise<Side> {
  const { kind, schema, script } = WORKLOADS[workload];
  const [psql = "", pgbench = ""] = findPrograms() ?? [];
  execFileSync(psql, [
    "--no-psqlrc",
    "--quiet",
    "--command",
    `SET client_min_messages = warning; ${schema}`,
    url,
  ]);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, SCRIPT), `${script.join("\n")}\n`);
  const measure = (load: Load): Promise<Measurement> => runPgbench(pgbench, url, directory, load);
  return { unit: "numbers", kind, measure, close: async () => undefined };
}

/**
 * Runs pgbench, whose duration is in whole seconds. Every run opens new connections, whose caches
 * are cold, so its first quarter is not counted.
 */
async function runPgbench(
  pgbench: string,
  url: string,
  directory: string,
  { callers, seconds, perSecond }: Load,
): Promise<Measurement> {
  const logs = join(directory, "log");
  rmSync(logs, { recursive: true, force: true });
  mkdirSync(logs);
  const load = [
    "--client",
    String(callers),
    "--time",
    String(Math.ceil(seconds * 1.25 + callers * CONNECT_SECONDS)),
    "--protocol",
    "prepared",
    "--no-vacuum",
    // The logged latency then counts from when the transaction was due.
    ...(perSecond === undefined ? [] : ["--rate", String(perSecond)]),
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
  if (code !== 0) throw new Error(`pgbench exited with ${code}: ${printed}`);
  const lines = readdirSync(logs).flatMap((name) =>
    readFileSync(join(logs, name), "utf8").trim().split("\n"),
  );
  // A line has the client, the transaction, its latency, the script, and when it ended.
  const all = lines.map((line) => {
    const [, , latencyUs = 0, , second = 0, microsecond = 0] = line.split(" ").map(Number);
    return { latencyUs, endedAt: second + microsecond / 1e6 };
  });
  const first = all[0]?.endedAt ?? 0;
  const last = all.at(-1)?.endedAt ?? 0;
  const from = first + (last - first) / 4;
  const counted = all.filter(({ endedAt }) => endedAt > from);
  const latenciesUs = counted.map(({ latencyUs }) => latencyUs);
  if (perSecond === undefined && last - first < seconds) {
    throw new Error(`pgbench needed too long to connect to measure for ${seconds} s: ${printed}`);
  }
  return {
    calls: all.length,
    perSecond: counted.length / (last - from),
    ...percentiles(Float64Array.from(latenciesUs)),
    latenciesUs: perSecond === undefined ? undefined : latenciesUs,
    flushesPerRequest: Number.NaN,
    otherCores: Number.NaN,
  };
}

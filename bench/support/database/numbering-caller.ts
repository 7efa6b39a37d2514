/**
 * Inserts and numbers rows as an application does. Runs as a child process of the benchmark, and
 * replies to each load with its results.
 *
 *     node --import tsx bench/support/database/numbering-caller.ts TASK
 */
import { randomUUID } from "node:crypto";
import { OracleClient, postgresTable } from "tsoracle/client";
import { percentiles } from "../figures.ts";
import { drawKey } from "../orders.ts";
import { type Load, type RunFigures, runCalls } from "../sides.ts";
import type { NumberingTask } from "./numbering-side.ts";
import { createPool } from "./pool.ts";

const { call, series, url, endpoints, table }: NumberingTask = JSON.parse(process.argv[2] ?? "");

const INSERT_PENDING = `INSERT INTO ${table} (id, key) VALUES ($1, $2)`;
/** As a single statement, it holds the counter's lock across no round trip. */
const INSERT_WITH_COUNTER = `
  WITH next AS (
    INSERT INTO ${table}_last AS counter VALUES ($2, 1)
    ON CONFLICT (key) DO UPDATE SET number = counter.number + 1 RETURNING number
  )
  INSERT INTO ${table} (id, key, number) SELECT $1, $2, number FROM next RETURNING number`;

const pool = createPool(url);
const client = OracleClient.connect(endpoints);
const numbers = client.numbering({ first: 1n, table: postgresTable({ pool, name: table }) });

process.on("message", async (load: Load) => {
  process.send?.(await run(load));
});
process.on("disconnect", () => process.exit());
process.send?.("ready");

function run(load: Load): Promise<RunFigures> {
  switch (call) {
    case "counter-row":
      return runCalls(() => insert(INSERT_WITH_COUNTER), load);
    case "insert-and-assign":
      return runCalls(async () => numbers.assign(await insert(INSERT_PENDING)), load);
    case "assign-only":
      return timeAssign(load);
    default:
      throw new RangeError(`unknown call "${call satisfies never}"`);
  }
}

async function insert(statement: string): Promise<{ id: string; key: string }> {
  const id = randomUUID();
  const key = `${table}/${drawKey(series)}`;
  await pool.query(statement, [id, key]);
  return { id, key };
}

/** Counts only the time in `assign`, because the insert would hide a part of any slowdown. */
async function timeAssign(load: Load): Promise<RunFigures> {
  const latenciesUs: number[] = [];
  const { calls, cpuUs } = await runCalls(async () => {
    const row = await insert(INSERT_PENDING);
    const began = performance.now();
    await numbers.assign(row);
    latenciesUs.push((performance.now() - began) * 1000);
  }, load);
  const seconds = latenciesUs.reduce((sum, us) => sum + us, 0) / 1e6 / load.callers;
  return { calls, cpuUs, seconds, ...percentiles(Float64Array.from(latenciesUs)) };
}

/** Sides that insert numbered rows into PostgreSQL. Each has a separate table and process. */
import type pg from "pg";
import { type Served, startChild } from "../served.ts";
import { openSide, type RunFigures, type Side } from "../sides.ts";
import { createPool } from "./pool.ts";

interface Workload {
  /** `assign-only` also inserts each row, but does not count the time of the insert. */
  readonly call: "counter-row" | "insert-and-assign" | "assign-only";
  readonly series: number;
  /** The number of older rows in the first series that stay pending. */
  readonly backlog: number;
}

/** The argument of `numbering-caller.ts`. */
export interface NumberingTask extends Workload {
  readonly url: string;
  readonly endpoints: string;
  /** Also the prefix of its series, because all sides share the oracle. */
  readonly table: string;
}

const WORKLOADS = {
  counter: { call: "counter-row", series: 1, backlog: 0 },
  counters: { call: "counter-row", series: 2_000, backlog: 0 },
  sequence: { call: "insert-and-assign", series: 1, backlog: 0 },
  sequences: { call: "insert-and-assign", series: 2_000, backlog: 0 },
  assign: { call: "assign-only", series: 1, backlog: 0 },
  backlog: { call: "assign-only", series: 1, backlog: 50_000 },
} satisfies Record<string, Workload>;

export type NumberingWorkload = keyof typeof WORKLOADS;

/** A measurement rejects if it leaves a gap, or a row without a number. */
export async function numberingSide(
  name: NumberingWorkload,
  url: string,
  oracle: Served,
): Promise<Side> {
  const table = `invoices_${name}`;
  const task: NumberingTask = { ...WORKLOADS[name], url, endpoints: oracle.address, table };
  const pool = createPool(url);
  await createTables(pool, task);
  const side = await openSide("numbers", oracle, async () => {
    const script = "database/numbering-caller.ts";
    const child = await startChild({ script, args: [JSON.stringify(task)] });
    return { run: (load) => child.ask<RunFigures>(load), close: () => child.close() };
  });
  let calls = 0;
  return {
    unit: side.unit,
    measure: async (load) => {
      const measurement = await side.measure(load);
      calls += measurement.calls;
      await checkNumbers(pool, table, calls);
      // Otherwise, autovacuum could process these tables while the other side is measured.
      await pool.query(`VACUUM ANALYZE ${table}, ${table}_last`);
      return measurement;
    },
    close: async () => {
      await side.close();
      await pool.end();
    },
  };
}

async function createTables(pool: pg.Pool, { table, backlog }: NumberingTask): Promise<void> {
  await pool.query(`
    CREATE TABLE ${table} (
      id uuid PRIMARY KEY,
      key text NOT NULL,
      created_at timestamptz NOT NULL DEFAULT now(),
      number bigint,
      UNIQUE (key, number)
    );
    CREATE INDEX ON ${table} (created_at) WHERE number IS NULL;
    CREATE TABLE ${table}_last (key text PRIMARY KEY, number bigint NOT NULL);
    INSERT INTO ${table} (id, key)
      SELECT gen_random_uuid(), '${table}/0' FROM generate_series(1, ${backlog})`);
}

/** The unique constraint excludes duplicates. */
async function checkNumbers(pool: pg.Pool, table: string, calls: number): Promise<void> {
  const { rows } = await pool.query<{ key: string; count: number; hasGap: boolean }>(`
    SELECT key, count(*)::int, min(number) <> 1 OR max(number) <> count(*) AS "hasGap"
    FROM ${table} WHERE number IS NOT NULL GROUP BY key`);
  const broken = rows.find(({ hasGap }) => hasGap);
  if (broken !== undefined) throw new Error(`the series ${broken.key} has a gap`);
  const numbered = rows.reduce((sum, { count }) => sum + count, 0);
  if (numbered !== calls) {
    throw new Error(`${table} has ${numbered} numbered rows after ${calls} calls`);
  }
}

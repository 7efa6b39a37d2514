/** Sides that issue invoices in three processes, whose log is a PostgreSQL table. */
import { formatLogSchema } from "../../../test/support/postgres/log-schema.ts";
import { type Child, type Served, startChild } from "../served.ts";
import { type Load, openSide, type RunFigures, type Side } from "../sides.ts";
import { createPool } from "./pool.ts";

/** The argument of `log-node.ts`. */
export interface LogNodeTask {
  readonly kind: "hand-written" | "embedded";
  readonly url: string;
  readonly schema: string;
  readonly node: number;
  readonly leads: boolean;
  /** The built checkout whose library an embedded node uses. @defaultValue this checkout */
  readonly checkout?: string | undefined;
}

export interface LogNodeRequest {
  /** Without a load, the node replies with its CPU time in microseconds. */
  readonly load?: Load;
  /** Makes the node close its application first. */
  readonly closes?: true;
}

type Nodes = readonly Child<unknown>[];

/** The library's default. */
export const ELECTION_TIMEOUT_MS = 3_000;

let logs = 0;

/** Starts three nodes on a new log. The first one leads. */
export async function startLogNodes(
  kind: LogNodeTask["kind"],
  url: string,
  checkout?: string,
): Promise<Nodes> {
  const schema = `log_${++logs}`;
  const pool = createPool(url);
  await pool.query(formatLogSchema(schema));
  await pool.end();
  const nodes: Child<unknown>[] = [];
  for (const node of [1, 2, 3]) {
    const task: LogNodeTask = { kind, url, schema, node, leads: node === 1, checkout };
    nodes.push(await startChild({ script: "database/log-node.ts", args: [JSON.stringify(task)] }));
  }
  return nodes;
}

export async function closeNodes(nodes: Nodes): Promise<void> {
  await Promise.all(nodes.map((node) => node.close()));
}

/** @param calling the nodes among which the callers are divided */
export function openLogSide(nodes: Nodes, calling: Nodes): Promise<Side> {
  const close = async () => undefined;
  const counters: Served["counters"] = async () => {
    const timesUs = await Promise.all(nodes.map((node) => node.ask<number>({})));
    return { cpuUs: timesUs.reduce((sum, us) => sum + us, 0), flushes: Number.NaN };
  };
  const run = (load: Load) => runDivided(calling, load);
  return openSide("commands", { address: "", counters, close }, async () => ({ run, close }));
}

/** The duration and the percentiles are those of the slowest node. */
async function runDivided(
  nodes: Nodes,
  { callers, seconds, perSecond }: Load,
): Promise<RunFigures> {
  const results = await Promise.all(
    nodes.map((node, index) => {
      const load = {
        callers: Math.floor((callers + index) / nodes.length),
        seconds,
        perSecond: perSecond && perSecond / nodes.length,
      };
      return node.ask<RunFigures>({ load } satisfies LogNodeRequest);
    }),
  );
  const findHighest = (figure: "seconds" | "p50Us" | "p99Us"): number =>
    Math.max(...results.map((result) => result[figure]));
  return {
    calls: results.reduce((sum, { calls }) => sum + calls, 0),
    seconds: findHighest("seconds"),
    cpuUs: 0, // The callers' time is part of the nodes' time.
    p50Us: findHighest("p50Us"),
    p99Us: findHighest("p99Us"),
  };
}

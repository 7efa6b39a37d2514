/**
 * Measures the tables of `docs/reference/benchmarks.md`: the throughput, latency and failover of
 * this project, compared with Rust tsoracle, etcd and PostgreSQL. Prints JSON lines, and then the
 * tables on stderr. `bench/README.md` explains the rows and the prerequisites.
 *
 *     npm run bench -- table --write > results.jsonl      # also writes the page and the README
 *     npm run bench -- table --skip single --skip cluster --write
 *     npm run bench -- table --only cluster-seq --rounds 9
 *     npm run bench -- table --only latency
 *     npm run bench -- table --write --from results.jsonl # measures nothing
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { describeMachine, ROUND_SECONDS, type Settings, select } from "../support/rounds.ts";
import { requireTools } from "../support/rust/programs.ts";
import { drawChart } from "../support/table/chart.ts";
import { FAILOVER_ROWS, HANDOVER_ROW } from "../support/table/failover-rows.ts";
import { writeHeadlines } from "../support/table/headlines.ts";
import { drawLatencyChart } from "../support/table/latency-chart.ts";
import { LATENCY_ROWS, SNAPSHOT_ROW } from "../support/table/latency-rows.ts";
import type { Task } from "../support/table/measure.ts";
import { preparePeers } from "../support/table/peers.ts";
import { parseLines } from "../support/table/results.ts";
import { ROWS } from "../support/table/rows.ts";
import { SCALE_ROWS } from "../support/table/scale-rows.ts";
import { findRun, isPublishable, SECTIONS, writeSections } from "../support/table/sections.ts";
import { WARM_UP_CALLS } from "../support/warm-up.ts";

const MEASURE = fileURLToPath(new URL("../support/table/measure.ts", import.meta.url));
const PAGE = new URL("../../docs/reference/benchmarks.md", import.meta.url);
const README = new URL("../../README.md", import.meta.url);
const IMAGES = new URL("../../docs/images/", import.meta.url);
/** In the order in which they are measured. */
const ALL = [...ROWS, ...LATENCY_ROWS, SNAPSHOT_ROW, ...FAILOVER_ROWS, HANDOVER_ROW, ...SCALE_ROWS];
/** Bounds one round of all sides of a row, with their lead-ins, as a multiple of `--seconds`. */
const ROUND_LENGTH_MAX =
  1.25 * Math.max(...LATENCY_ROWS.map((row) => row.sides.length * row.length));
/** How long a process may take to stop PostgreSQL before it is killed. */
const STOP_MS = 5_000;

const { values: flags } = parseArgs({
  options: {
    seconds: { type: "string", default: String(ROUND_SECONDS) },
    "warm-up": { type: "string", default: String(WARM_UP_CALLS) },
    "node-flag": { type: "string", multiple: true, default: [] },
    skip: { type: "string", multiple: true, default: [] },
    rounds: { type: "string", default: "3" },
    only: { type: "string", multiple: true, default: [] },
    write: { type: "boolean", default: false },
    from: { type: "string" },
  },
});
const settings: Settings = {
  seconds: Number(flags.seconds),
  rounds: Number(flags.rounds),
  quiet: false,
  warmUp: Number(flags["warm-up"]),
  nodeFlags: flags["node-flag"],
};
const skipped = flags.skip.length === 0 ? [] : select(ALL, flags.skip);
const rows = select(ALL, flags.only).filter((row) => !skipped.includes(row));
const throughputRows = ROWS.filter((row) => rows.includes(row));
const isSelected = (name: string): boolean => rows.some((row) => row.name === name);
const complete = SECTIONS.filter((section) => section.rows.every(isSelected));
if (
  !(settings.seconds > 0) ||
  !(settings.rounds >= 1) ||
  !(settings.warmUp >= 0) ||
  rows.length === 0
) {
  refuse(
    `nothing to measure with ${process.argv.slice(2).join(" ")}: the rows are ${ALL.map(({ name }) => name).join(", ")}`,
  );
}
if (flags.write && !isPublishable(settings)) {
  refuse(
    `--write needs at least --seconds ${ROUND_SECONDS} and --warm-up ${WARM_UP_CALLS}, not ${settings.seconds} and ${settings.warmUp}`,
  );
}
if (flags.write && complete.length === 0) {
  refuse("--write replaces whole tables, so select all rows of at least one table");
}

let output = "";
const interrupted = new AbortController();
// npm runs scripts in the package folder. INIT_CWD is the folder in which npm was invoked.
if (flags.from === undefined) await measureAll();
else output = readFileSync(resolve(process.env["INIT_CWD"] ?? "", flags.from), "utf8");

const lines = parseLines(output);
const missing = rows.map(({ name }) => name).filter((name) => findRun(lines, name) === undefined);
for (const section of SECTIONS) {
  if (section.rows.some(isSelected)) console.error(`\n${section.name}\n\n${section.format(lines)}`);
}
if (flags.write) {
  const { page, kept } = writeSections(readFileSync(PAGE, "utf8"), complete, lines);
  writeFileSync(PAGE, page);
  writeFileSync(README, writeHeadlines(readFileSync(README, "utf8"), page));
  writeFileSync(new URL("benchmarks.svg", IMAGES), drawChart(page));
  writeFileSync(new URL("latency.svg", IMAGES), drawLatencyChart(page));
  for (const { name, reason } of kept) console.error(`the table ${name} is unchanged: ${reason}`);
  if (kept.length > 0) process.exitCode = 1;
}
if (missing.length > 0) {
  console.error(`not measured: ${missing.join(", ")}`);
  process.exitCode = 1;
}

/** After a row has failed, a new process continues with the next one. */
async function measureAll(): Promise<void> {
  if (throughputRows.some(({ other }) => other.includes("h2load"))) requireTools(["h2load"]);
  const peers = preparePeers(rows.map(({ name }) => name));
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
    process.on(signal, () => interrupted.abort());
  }
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
  try {
    record(JSON.stringify({ ...describeMachine(directory, settings), peers }));
    let names = rows.map(({ name }) => name);
    while (names.length > 0 && !interrupted.signal.aborted) {
      const [failed, ...rest] = names.slice(await runTask({ names, settings, directory }));
      if (failed !== undefined) record(JSON.stringify({ line: "failed", bench: failed }));
      names = rest;
    }
  } finally {
    rmSync(directory, { recursive: true, maxRetries: 5 });
  }
}

/**
 * Runs the task in a new process group, which is killed afterwards.
 * @returns the number of rows that were measured
 */
async function runTask(task: Task): Promise<number> {
  const child = spawn(process.execPath, [...process.execArgv, MEASURE, JSON.stringify(task)], {
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const signalGroup = (signal: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, signal);
    } catch {
      // All its processes have exited.
    }
  };
  let killer: NodeJS.Timeout | undefined;
  const stop = (): void => {
    signalGroup("SIGTERM");
    killer ??= setTimeout(() => signalGroup("SIGKILL"), STOP_MS);
  };
  let measured = 0;
  const limitSeconds =
    120 + settings.warmUp / 100 + settings.rounds * (60 + ROUND_LENGTH_MAX * settings.seconds);
  const deadline = setTimeout(() => {
    console.error(`${task.names[measured]} did not finish within ${limitSeconds} s`);
    stop();
  }, limitSeconds * 1000);
  interrupted.signal.addEventListener("abort", stop);
  createInterface({ input: child.stdout }).on("line", (line) => {
    record(line);
    if (!line.startsWith('{"line":"ratio"')) return;
    console.error(`measured ${task.names[measured++]}`);
    deadline.refresh();
  });
  child.once("exit", () => signalGroup("SIGKILL"));
  await once(child, "close");
  clearTimeout(deadline);
  clearTimeout(killer);
  interrupted.signal.removeEventListener("abort", stop);
  return measured;
}

function record(line: string): void {
  console.log(line);
  output += `${line}\n`;
}

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

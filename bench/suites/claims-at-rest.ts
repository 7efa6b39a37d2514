/**
 * Measures how a million stored claims affect other callers. Reports the worst latency of steady
 * callers during each operation that processes the entire state, on a single server and on a log
 * node, with and without the claims. Prints a table; `bench/README.md` explains it.
 *
 *     npm run bench -- claims-at-rest --claims 100000 --kinds file --phases calm,state
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { freePorts } from "../../examples/free-ports.ts";
import { fetchStatus } from "../../src/cli/remote/leader-calls.ts";
import { OracleClient } from "../../src/client/index.ts";
import type { LongestCalls } from "../support/claims-caller.ts";
import { startChild } from "../support/served.ts";

const { values } = parseArgs({
  options: {
    claims: { type: "string", default: "1000000" },
    kinds: { type: "string", default: "file,log" },
    phases: { type: "string", default: "calm,state,list,drop" },
    seconds: { type: "string", default: "10" },
  },
});
type Kind = "file" | "log";
const phases = values.phases.split(",");
const MIB = 1024 * 1024;
const COMMAND = fileURLToPath(new URL("../../bin/tsoracle.js", import.meta.url));
const START_MS = 600_000;
const SPELL_MS = Number(values.seconds) * 1_000;
/** The segment into which a single server writes its base. */
const UNFINISHED_BASE = "wal-001fffffffffffff.tmp";
/** Each use of these claims grows the log by 14 kB. A much larger batch would delay callers. */
const LONG_CLAIMS = Array.from({ length: 50 }, (_, index) => `${index} `.padEnd(256, "long "));

interface Server {
  readonly process: ChildProcess;
  /** The seconds until the first timestamp: elapsed time, and CPU time of the main thread. */
  readonly started: { readonly seconds: number; readonly worked: number };
}

const line = (cells: readonly unknown[]): void => console.log(`| ${cells.join(" | ")} |`);
const COLUMNS = ["server", "claims", "meanwhile", "seconds", "getTs", "getSeq", "with a claim"];
line(COLUMNS);
line(COLUMNS.map(() => "---"));
const facts: string[] = [];
const place = mkdtempSync(join(tmpdir(), "tsoracle-claims-"));
try {
  for (const claims of new Set([0, Number(values.claims)])) {
    const filled = join(place, `${claims}`);
    await (await startChild({ script: "claims-fill.ts", args: [filled, `${claims}`] })).close();
    for (const kind of values.kinds.split(",") as Kind[]) await measure(kind, claims, filled);
    rmSync(filled, { recursive: true });
  }
} finally {
  rmSync(place, { recursive: true, force: true });
}
for (const fact of facts) console.log(fact);

async function measure(kind: Kind, claims: number, filled: string): Promise<void> {
  const directory = join(place, kind);
  const { address, args } = await commandOf(kind, directory, filled);
  // moves the prepared state into the log
  if (kind === "log") await stop(await start(address, args));
  const caller = await startChild({ script: "claims-caller.ts", args: [address] });
  let server = await start(address, args);
  const show = async (phase: string, work: () => Promise<unknown>): Promise<void> => {
    const { pid } = server.process;
    await caller.ask({ server: pid });
    const began = performance.now();
    await work();
    const took = (performance.now() - began) / 1_000;
    const longest = await caller.ask<LongestCalls>({ server: pid });
    line([kind, claims, phase, took.toFixed(1), ...cellsOf(longest)]);
  };
  try {
    const { seconds, worked } = server.started;
    const memory = memoryOf(server, "VmRSS");
    // A single server starts writing its base with the first commits after it starts.
    if (phases.includes("state") && kind === "file")
      await show("a base is written", () => baseWritten(directory));
    if (phases.includes("state") && kind === "log") {
      await show("the log grows, from the start on", () => snapshotBegun(directory, address));
      await show("a snapshot is written", () => snapshotWritten(directory));
    }
    const state = bytesOfState(kind, directory);
    if (phases.includes("calm")) await show("nothing", () => delay(SPELL_MS));
    if (phases.includes("list")) await show("`seq claims`", () => listed(address));
    const most = memoryOf(server, "VmHWM");
    if (phases.includes("drop")) {
      await stop(server);
      server = await start(address, [...args, "--claim-retention", "1h"]);
      await show("old claims are dropped", () => dropped(address, claims));
    }
    facts.push(
      `${kind}, ${claims} claims: start ${seconds.toFixed(1)} s (${worked.toFixed(1)} s of work), memory ${memory} MiB, at most ${most} MiB, state on disk ${(state / MIB).toFixed(1)} MiB`,
    );
  } finally {
    await caller.close();
    await stop(server);
    rmSync(directory, { recursive: true });
    rmSync(`${directory}-from`, { recursive: true, force: true });
  }
}

/** Returns the address and arguments that serve a copy of `filled`. */
async function commandOf(kind: Kind, directory: string, filled: string) {
  const [port, peerPort] = await freePorts(2);
  const address = `127.0.0.1:${port}`;
  const common = ["--listen", address, "--claims-max", "10000000", "--log", "warn"];
  if (kind === "file") {
    cpSync(filled, directory, { recursive: true });
    return { address, args: ["file", "--state-dir", directory, ...common] };
  }
  const from = `${directory}-from`;
  cpSync(filled, from, { recursive: true });
  const founders = ["--peers", `1=127.0.0.1:${peerPort}`, "--tso-peers", `1=${address}`];
  const node = ["--init", "--node-id", "1", ...founders, "--move-from", from];
  return { address, args: ["paxos", "--data-dir", directory, ...node, ...common] };
}

async function start(address: string, args: readonly string[]): Promise<Server> {
  const began = performance.now();
  const child = spawn(process.execPath, [COMMAND, "serve", ...args], {
    stdio: ["ignore", "ignore", "inherit"],
    env: { ...process.env, TSORACLE_NO_METRICS: "true" },
  });
  const client = OracleClient.connect([address], { deadlineMs: START_MS });
  await client.getTs();
  const started = { seconds: (performance.now() - began) / 1_000, worked: workedSeconds(child) };
  await client.close();
  return { process: child, started };
}

async function stop({ process: child }: Server): Promise<void> {
  if (child.exitCode !== null) return;
  const ended = once(child, "exit");
  child.kill("SIGTERM");
  await ended;
}

async function baseWritten(directory: string): Promise<void> {
  const endsAt = performance.now() + SPELL_MS;
  const isBeingWritten = (): boolean => readdirSync(directory).includes(UNFINISHED_BASE);
  while (isBeingWritten() || performance.now() < endsAt) await delay(10);
}

/** Grows the log until a snapshot starts, which takes a few seconds. */
async function snapshotBegun(directory: string, address: string): Promise<void> {
  const client = OracleClient.connect([address], { deadlineMs: START_MS });
  const known = new Set(snapshotsIn(directory).map(({ name }) => name));
  while (snapshotsIn(directory).every(({ name }) => known.has(name)))
    await Promise.all(
      LONG_CLAIMS.map((claim) => client.getSeq("long", 1, { claim, since: Date.now() })),
    );
  await client.close();
}

/** Waits for at least `SPELL_MS`, which also covers deleting the log before the snapshot. */
async function snapshotWritten(directory: string): Promise<void> {
  await delay(SPELL_MS);
  while (snapshotsIn(directory).some(({ isComplete }) => !isComplete)) await delay(10);
}

async function listed(address: string): Promise<void> {
  const list = spawn(
    process.execPath,
    [COMMAND, "seq", "claims", "invoices", "--endpoint", address, "--timeout", "5m"],
    { stdio: ["ignore", "ignore", "inherit"] },
  );
  await once(list, "exit");
}

/** The server checks for expired claims once a minute. */
async function dropped(address: string, claims: number): Promise<void> {
  if (claims === 0) return delay(SPELL_MS);
  for (;;) {
    const answer = await fetchStatus(address, undefined, START_MS);
    if (answer.type === "responded" && (answer.status.claims ?? 0) < claims / 2) return;
    await delay(1_000);
  }
}

interface StoredSnapshot {
  readonly name: string;
  readonly bytes: number;
  readonly isComplete: boolean;
}

function snapshotsIn(directory: string): readonly StoredSnapshot[] {
  const names = readdirSync(join(directory, "snapshots"));
  return names
    .filter((name) => name.endsWith(".data"))
    .map((name) => ({
      name,
      bytes: statSync(join(directory, "snapshots", name), { throwIfNoEntry: false })?.size ?? 0,
      isComplete: names.includes(name.replace(".data", ".meta")),
    }));
}

/** Size of the newest base or snapshot. */
function bytesOfState(kind: Kind, directory: string): number {
  if (kind === "log") return Math.max(0, ...snapshotsIn(directory).map(({ bytes }) => bytes));
  const [first] = readdirSync(directory)
    .filter((name) => name.endsWith(".seg"))
    .sort();
  return statSync(join(directory, first ?? "")).size;
}

function cellsOf({ getTs, getSeq, claim }: LongestCalls): readonly string[] {
  return [getTs, getSeq, claim].map(
    ({ waited, worked }) => `${Math.round(waited)} (${Math.round(worked)})`,
  );
}

/** Returns MiB, or 0 on systems without procfs. */
function memoryOf({ process: { pid } }: Server, name: "VmRSS" | "VmHWM"): number {
  const found = new RegExp(`${name}:\\s+(\\d+)`).exec(procfs(pid, "status"))?.[1];
  return Math.round(Number(found ?? 0) / 1_024);
}

function workedSeconds({ pid }: ChildProcess): number {
  return Number(procfs(pid, "schedstat").split(" ")[0]) / 1e9;
}

function procfs(pid: number | undefined, file: "status" | "schedstat"): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "utf8");
  } catch {
    return "";
  }
}

/**
 * Measures the memory of a single server, a log node and a client process over time, while callers
 * connect and disconnect. Prints a table, and exits with 1 if a resource grows with the number of
 * requests; `bench/README.md` explains the table.
 *
 *     npm run bench -- soak --minutes 15
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { OracleClient } from "tsoracle/client";
import { freePorts } from "../../examples/free-ports.ts";
import { round3 } from "../support/figures.ts";
import { growthOf } from "../support/soak/growth.ts";

/** What `bench/support/soak/probe.js` reports about a process. */
interface Held {
  /** The heap bytes in use after garbage collection. */
  readonly heap: number;
  /** The resident set size in bytes. */
  readonly resident: number;
  readonly descriptors: number;
  /** The number of active resources, such as sockets and timers. */
  readonly handles: number;
}

interface Server {
  readonly name: string;
  readonly process: ChildProcess;
  readonly address: string;
  readonly metricsPort: number;
}

interface Measured {
  readonly name: string;
  readonly process: ChildProcess;
  /** The metrics ports of the servers that count this process's requests. */
  readonly metrics: readonly number[];
  readonly samples: (Held & { readonly requests: number })[];
}

const MIB = 1024 * 1024;
/** The largest growth after the warm-up that still counts as flat. */
const LIMITS: Held = { heap: MIB, resident: 16 * MIB, descriptors: 0.5, handles: 0.5 };
const FIGURES = Object.keys(LIMITS) as (keyof Held)[];
/** After each round, the callers pause and every process is measured. */
const ROUNDS = 8;
/** The deadline for the benchmark's own calls. */
const PATIENCE_MS = 600_000;

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "15" },
    kinds: { type: "string", default: "file,log" },
  },
});
const seconds = (Number(values.minutes) * 60) / ROUNDS;
if (!(seconds > 0)) throw new RangeError(`--minutes ${values.minutes} must be a positive number`);
const kinds = values.kinds.split(",");
if (!kinds.every((kind) => kind === "file" || kind === "log")) {
  throw new RangeError(`--kinds ${values.kinds}: the valid kinds are file and log`);
}

const children: ChildProcess[] = [];
const ended = new AbortController();
const place = mkdtempSync(join(tmpdir(), "tsoracle-soak-"));
try {
  const servers: Server[] = [];
  for (const kind of kinds) servers.push(await serve(kind));
  const addresses = servers.map(({ address }) => address);
  const clients = await run("../support/soak/clients.ts", addresses);
  const connections = await run("../support/soak/connections.ts", addresses);
  const metrics = servers.map(({ metricsPort }) => metricsPort);
  const measured: readonly Measured[] = [
    ...servers.map(({ name, process: child, metricsPort }) => ({
      name,
      process: child,
      metrics: [metricsPort],
      samples: [],
    })),
    { name: "clients", process: clients, metrics, samples: [] },
  ];
  line(["minutes", "process", "requests", "heap, MiB", "resident, MiB", "descriptors", "handles"]);
  line(Array(7).fill("---"));
  const began = performance.now();
  for (let round = 0; round < ROUNDS; round++) {
    await Promise.all([ask(clients, { seconds }), ask(connections, { seconds })]);
    for (const { name, address } of servers) if (name === "log") await replaceCache(address);
    for (const each of measured) {
      await sample(each);
      show((performance.now() - began) / 60_000, each);
    }
  }
  console.log();
  line(["growth with 1,000 requests", "heap, KiB", "resident, KiB", "descriptors", "handles", ""]);
  line(Array(6).fill("---"));
  for (const each of measured) if (!check(each)) process.exitCode = 1;
} finally {
  for (const child of children.reverse()) await stop(child);
  rmSync(place, { recursive: true, force: true });
}

/** Starts a single server, `file`, or a cluster of one node, `log`. */
async function serve(name: string): Promise<Server> {
  const command = fileURLToPath(new URL("../../bin/tsoracle.js", import.meta.url));
  const [port, metricsPort = 0, peerPort] = await freePorts(3);
  const address = `127.0.0.1:${port}`;
  const directory = join(place, name);
  const founders = ["--peers", `1=127.0.0.1:${peerPort}`, "--tso-peers", `1=${address}`];
  const own =
    name === "file"
      ? ["file", "--state-dir", directory]
      : ["paxos", "--data-dir", directory, "--init", "--node-id", "1", ...founders];
  const ports = ["--listen", address, "--metrics-listen", `127.0.0.1:${metricsPort}`];
  const child = start([command, "serve", ...own, ...ports, "--log", "error"]);
  return { name, process: child, address, metricsPort };
}

async function run(script: string, args: readonly string[]): Promise<ChildProcess> {
  const path = fileURLToPath(new URL(script, import.meta.url));
  const child = start([...process.execArgv, path, ...args]);
  await once(child, "message", { signal: ended.signal }); // the child is ready
  return child;
}

function start(args: readonly string[]): ChildProcess {
  const probe = new URL("../support/soak/probe.js", import.meta.url).href;
  const child = spawn(process.execPath, ["--expose-gc", "--import", probe, ...args], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  child.once("exit", (code) => ended.abort(new Error(`${args.join(" ")} exited with ${code}`)));
  children.push(child);
  return child;
}

/** Sends a message and returns the reply. */
async function ask<Answer>(child: ChildProcess, message: object | string): Promise<Answer> {
  const answered = once(child, "message", { signal: ended.signal });
  child.send(message);
  const [answer] = await answered;
  return answer;
}

/**
 * A node keeps the last 64 MiB of its log in memory, and the preceding 32 MiB for replay. After a
 * few hours, these amount to a hundred thousand small entries and as many objects. This function
 * replaces them with the same few large entries before each measurement.
 */
async function replaceCache(address: string): Promise<void> {
  await using client = OracleClient.connect(address, { deadlineMs: PATIENCE_MS });
  const claims = Array.from({ length: 1_000 }, (_, index) => `${index} `.padEnd(256, "long "));
  for (let written = 0; written < 100 * MIB; written += 256 * claims.length) {
    await Promise.all(claims.map((claim) => client.getSeq("long", 1, { claim })));
  }
}

async function sample({ process: child, metrics, samples }: Measured): Promise<void> {
  const held = await ask<Held>(child, "measure");
  let requests = 0;
  for (const port of metrics) requests += await requestsAt(port);
  samples.push({ ...held, requests });
}

/** Returns the number of calls that the server has completed, with any status. */
async function requestsAt(port: number): Promise<number> {
  const headers = { connection: "close" };
  const answer = await fetch(`http://127.0.0.1:${port}/metrics`, { headers });
  const counts = (await answer.text()).matchAll(/^tsoracle_calls_total\{.*\} (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}

function show(minutes: number, { name, samples }: Measured): void {
  const last = samples.at(-1);
  if (last === undefined) return;
  const { requests, heap, resident, descriptors, handles } = last;
  const mib = (bytes: number): string => (bytes / MIB).toFixed(2);
  line([minutes.toFixed(1), name, requests, mib(heap), mib(resident), descriptors, handles]);
}

/** Prints the growth of each resource, and returns whether all of them are flat. */
function check({ name, samples }: Measured): boolean {
  const growth = FIGURES.map((figure) =>
    growthOf(samples.map((each) => ({ requests: each.requests, value: each[figure] }))),
  );
  const [heap = 0, resident = 0, ...counts] = growth.map(({ perRequest }) => 1_000 * perRequest);
  const isFlat = FIGURES.every((figure, index) => (growth[index]?.inAll ?? 0) <= LIMITS[figure]);
  const cells = [heap / 1_024, resident / 1_024, ...counts].map(round3);
  line([name, ...cells, isFlat ? "flat" : "**grows**"]);
  return isFlat;
}

function line(cells: readonly unknown[]): void {
  console.log(`| ${cells.join(" | ")} |`);
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const exited = once(child, "exit");
  child.kill("SIGTERM");
  await exited;
}

/**
 * Measures the memory, descriptors and disk use of a single server, a leader, its follower and a
 * client process over time, while callers connect and disconnect. Prints a table, and exits with 1
 * if a resource grows with the number of requests; `bench/README.md` explains the table.
 *
 *     npm run bench -- soak --minutes 15 --storage rocksdb --peer-transport grpc-js
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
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

interface Used extends Held {
  /** The size of the files in the data directory, in bytes. */
  readonly disk: number;
}

interface Server {
  readonly name: string;
  readonly process: ChildProcess;
  readonly address: string;
  readonly metricsPort: number;
  readonly directory: string;
}

interface Measured {
  readonly name: string;
  readonly process: ChildProcess;
  /** The metrics ports of the servers that count this process's requests. */
  readonly metrics: readonly number[];
  readonly directory?: string;
  readonly limits: Used;
  readonly samples: (Used & { readonly requests: number })[];
}

const MIB = 1024 * 1024;
/** The largest growth after the warm-up that still counts as flat. */
const LIMITS: Used = {
  heap: MIB,
  resident: 16 * MIB,
  disk: 16 * MIB,
  descriptors: 0.5,
  handles: 0.5,
};
/**
 * A log grows and shrinks between snapshots, as do RocksDB's write buffers and table files. A node
 * that kept its entries would grow by over 400 MiB, which `replaceCache` writes after the warm-up.
 */
const ENGINE_LIMITS: Readonly<Record<string, Used>> = {
  // The next segment is open only part of the time.
  wal: { ...LIMITS, disk: 128 * MIB, descriptors: 1.5 },
  rocksdb: { ...LIMITS, resident: 128 * MIB, disk: 256 * MIB, descriptors: 4.5 },
};
const FIGURES = Object.keys(LIMITS) as (keyof Used)[];
/** The claims are random, because RocksDB compresses its files. */
const LONG_CLAIMS = Array.from({ length: 1_000 }, () => randomBytes(192).toString("base64"));
/** After each round, the callers pause and every process is measured. */
const ROUNDS = 8;
/** The deadline for the benchmark's own calls. */
const PATIENCE_MS = 600_000;

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "15" },
    kinds: { type: "string", default: "file,log" },
    storage: { type: "string", default: "wal" },
    "peer-transport": { type: "string", default: "builtin" },
  },
});
const seconds = (Number(values.minutes) * 60) / ROUNDS;
if (!(seconds > 0)) throw new RangeError(`--minutes ${values.minutes} must be a positive number`);
const kinds = values.kinds.split(",");
if (!kinds.every((kind) => kind === "file" || kind === "log")) {
  throw new RangeError(`--kinds ${values.kinds}: the valid kinds are file and log`);
}
const logLimits = ENGINE_LIMITS[values.storage];
if (logLimits === undefined) {
  throw new RangeError(`--storage ${values.storage}: the valid engines are wal and rocksdb`);
}

const children: ChildProcess[] = [];
const ended = new AbortController();
const place = mkdtempSync(join(tmpdir(), "tsoracle-soak-"));
try {
  const single = kinds.includes("file") ? [await serveFile()] : [];
  const cluster = kinds.includes("log") ? await serveCluster() : [];
  const [leader] = cluster;
  const addresses = [...single, ...cluster.slice(0, 1)].map(({ address }) => address);
  const clients = await run("../support/soak/clients.ts", addresses);
  const connections = await run("../support/soak/connections.ts", addresses);
  const measured = [
    ...single.map((server) => track(server, single, LIMITS)),
    ...cluster.map((server) => track(server, cluster, logLimits)),
    track({ name: "clients", process: clients }, [...single, ...cluster], LIMITS),
  ];
  heading(["minutes", "process", "requests", ...nameFigures("MiB")]);
  const began = performance.now();
  for (let round = 0; round < ROUNDS; round++) {
    await Promise.all([ask(clients, { seconds }), ask(connections, { seconds })]);
    if (leader !== undefined) await replaceCache(leader.address);
    await sample(measured);
    for (const each of measured) show((performance.now() - began) / 60_000, each);
  }
  console.log();
  heading(["growth with 1,000 requests", ...nameFigures("KiB"), ""]);
  for (const each of measured) if (!reportGrowth(each)) process.exitCode = 1;
} finally {
  for (const child of children.reverse()) await stop(child);
  rmSync(place, { recursive: true, force: true });
}

async function serveFile(): Promise<Server> {
  const [port = 0, metricsPort = 0] = await freePorts(2);
  const directory = join(place, "file");
  const address = `127.0.0.1:${port}`;
  const child = serve(["file", "--state-dir", directory], address, metricsPort);
  return { name: "file", process: child, address, metricsPort, directory };
}

/** Starts two nodes, so that every entry crosses the peer transport. Returns the leader first. */
async function serveCluster(): Promise<readonly Server[]> {
  const ports = await freePorts(6);
  const nodes = [1, 2].map((id) => ({
    id,
    address: `127.0.0.1:${ports.pop()}`,
    peerAddress: `127.0.0.1:${ports.pop()}`,
    metricsPort: ports.pop() ?? 0,
    directory: join(place, `node-${id}`),
  }));
  const shared = [
    ...["--peers", nodes.map(({ id, peerAddress }) => `${id}=${peerAddress}`).join()],
    ...["--tso-peers", nodes.map(({ id, address }) => `${id}=${address}`).join()],
    ...["--storage", values.storage, "--peer-transport", values["peer-transport"]],
    // The roles must outlast the garbage collections of a measurement on a busy machine.
    ...["--election-timeout", "5s"],
  ];
  const started = nodes.map((node) => {
    const args = ["paxos", "--node-id", `${node.id}`, "--data-dir", node.directory, ...shared];
    return { ...node, process: serve(args, node.address, node.metricsPort) };
  });
  const addresses = nodes.map(({ address }) => address);
  await using client = OracleClient.connect(addresses, { deadlineMs: PATIENCE_MS });
  await client.getTs({ signal: ended.signal });
  if (client.cachedLeader?.endpoint !== addresses[0]) started.reverse();
  return started.map((node, index) => ({ ...node, name: index === 0 ? "leader" : "follower" }));
}

function serve(args: readonly string[], address: string, metricsPort: number): ChildProcess {
  const command = fileURLToPath(new URL("../../bin/tsoracle.js", import.meta.url));
  const ports = ["--listen", address, "--metrics-listen", `127.0.0.1:${metricsPort}`];
  return start([command, "serve", ...args, "--init", ...ports, "--log", "error"]);
}

function track(
  subject: Pick<Measured, "name" | "process" | "directory">,
  countedBy: readonly Server[],
  limits: Used,
): Measured {
  const metrics = countedBy.map(({ metricsPort }) => metricsPort);
  return { ...subject, metrics, limits, samples: [] };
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
  for (let written = 0; written < 100 * MIB; written += 256 * LONG_CLAIMS.length) {
    await Promise.all(LONG_CLAIMS.map((claim) => client.getSeq("long", 1, { claim })));
  }
}

/** The requests are counted last, because reading a server's metrics opens a connection to it. */
async function sample(measured: readonly Measured[]): Promise<void> {
  const probed = await Promise.all(
    measured.map(async (each) => ({ ...each, held: await ask<Held>(each.process, "measure") })),
  );
  for (const { held, directory, metrics, samples } of probed) {
    let requests = 0;
    for (const port of metrics) requests += await requestsAt(port);
    samples.push({ ...held, disk: directory === undefined ? 0 : sizeOf(directory), requests });
  }
}

function sizeOf(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .map((name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, size) => sum + size, 0);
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
  const { requests, heap, resident, disk, descriptors, handles } = last;
  const sizes = [heap, resident, disk].map((bytes) => (bytes / MIB).toFixed(2));
  line([minutes.toFixed(1), name, requests, ...sizes, descriptors, handles]);
}

/** Prints the growth of each resource, and returns whether all of them are flat. */
function reportGrowth({ name, limits, samples }: Measured): boolean {
  const growth = FIGURES.map((figure) =>
    growthOf(samples.map((each) => ({ requests: each.requests, value: each[figure] }))),
  );
  const [heap = 0, resident = 0, disk = 0, ...counts] = growth.map(
    ({ perRequest }) => 1_000 * perRequest,
  );
  const grown = FIGURES.filter((figure, index) => !((growth[index]?.inAll ?? 0) <= limits[figure]));
  const cells = [heap / 1_024, resident / 1_024, disk / 1_024, ...counts].map(round3);
  line([name, ...cells, grown.length === 0 ? "flat" : `**grows: ${grown.join(", ")}**`]);
  return grown.length === 0;
}

function nameFigures(unit: string): readonly string[] {
  return [`heap, ${unit}`, `resident, ${unit}`, `disk, ${unit}`, "descriptors", "handles"];
}

function heading(names: readonly string[]): void {
  line(names);
  line(names.map(() => "---"));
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

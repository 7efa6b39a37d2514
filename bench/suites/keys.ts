/**
 * Measures the cost of 10,000, 100,000 and 1,000,000 sequences on a single server and on a log
 * node, one process at a time. Prints a table; `bench/README.md` explains it.
 *
 *     npm run bench -- keys --keys 10000,100000 --kinds file
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { freePorts } from "../../examples/free-ports.ts";
import { OracleClient } from "../../src/client/index.ts";

const { values } = parseArgs({
  options: {
    keys: { type: "string", default: "10000,100000,1000000" },
    kinds: { type: "string", default: "file,log" },
    command: {
      type: "string",
      default: fileURLToPath(new URL("../../bin/tsoracle.js", import.meta.url)),
    },
  },
});
/** The number of sequences that one call creates. */
const BATCH = 128;
const PARALLEL = 8;
/** Long enough for the entire state to be written. */
const PROBE_MS = 10_000;

const COLUMNS = [
  ["server", "keys", "created, s", "worst concurrent call, ms", "started again, s"],
  ["worst call after it, ms", "memory, MiB", "first line of seq list, s", "seq list, s"],
].flat();
const line = (cells: readonly unknown[]): void => console.log(`| ${cells.join(" | ")} |`);
const seconds = (since: number): string => ((performance.now() - since) / 1_000).toFixed(1);

line(COLUMNS);
line(COLUMNS.map(() => "---"));
for (const kind of values.kinds.split(",")) {
  for (const keys of values.keys.split(",").map(Number)) line(await measure(kind, keys));
}

async function measure(kind: string, keys: number): Promise<readonly unknown[]> {
  const directory = mkdtempSync(join(tmpdir(), "tsoracle-keys-"));
  const [port = 0, peerPort = 0] = await freePorts(2);
  const address = `127.0.0.1:${port}`;
  const own =
    kind === "file"
      ? ["file", "--state-dir", join(directory, "data")]
      : [
          ...["paxos", "--data-dir", join(directory, "data"), "--init", "--node-id", "1"],
          ...["--peers", `1=127.0.0.1:${peerPort}`, "--tso-peers", `1=${address}`],
        ];
  const args = ["serve", ...own, "--listen", address, "--max-seq-keys", "1000000", "--log", "warn"];
  let server = run(args);
  try {
    await served(address, server);
    let began = performance.now();
    const whileCreated = await worstCall(address, (client) => create(client, keys));
    const created = seconds(began);

    server.kill("SIGTERM");
    await once(server, "exit");
    began = performance.now();
    server = run(args);
    await served(address, server);
    const started = seconds(began);

    // The first writes after a restart trigger a write of the entire state.
    const afterStart = await worstCall(address, write);
    const memory = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, "utf8"))?.[1];

    began = performance.now();
    const { first, lines } = await list(address, began);
    if (lines < keys) throw new Error(`seq list printed ${lines} lines`);
    const listed = seconds(began);
    const mib = Math.round(Number(memory) / 1_024);
    return [kind, keys, created, whileCreated, started, afterStart, mib, first, listed];
  } finally {
    server.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  }
}

function run(args: readonly string[]): ChildProcess {
  return spawn(process.execPath, [values.command, ...args], {
    stdio: ["ignore", "pipe", "inherit"],
  });
}

/** Waits for the first timestamp. */
async function served(address: string, server: ChildProcess): Promise<void> {
  const client = OracleClient.connect([address], { deadlineMs: 120_000 });
  const ended = once(server, "exit").then(() => {
    throw new Error(`the server exited with code ${server.exitCode}`);
  });
  ended.catch(() => undefined); // the server is stopped later in the measurement
  await Promise.race([client.getTs(), ended]);
  await client.close();
}

async function create(client: OracleClient, keys: number): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < keys) {
      const from = next;
      next += BATCH;
      const length = Math.min(BATCH, keys - from);
      await client.getSeqBatch(
        Array.from({ length }, (_, index) => ({ key: `tenant/${from + index}/2026`, count: 1 })),
      );
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
}

async function write(client: OracleClient): Promise<void> {
  const endsAt = performance.now() + PROBE_MS;
  const work = async (): Promise<void> => {
    while (performance.now() < endsAt) await client.getSeq("tenant/0/2026");
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
}

/** Returns the worst latency, in milliseconds, of a sequential caller while `load` runs. */
async function worstCall(
  address: string,
  load: (client: OracleClient) => Promise<void>,
): Promise<number> {
  const client = OracleClient.connect([address], { deadlineMs: 120_000 });
  let worst = 0;
  let isOver = false;
  const probe = async (): Promise<void> => {
    while (!isOver) {
      const began = performance.now();
      await client.getSeq("tenant/0/2026");
      worst = Math.max(worst, performance.now() - began);
      await delay(5);
    }
  };
  const probing = probe();
  await load(client);
  isOver = true;
  await probing;
  await client.close();
  return Math.round(worst);
}

async function list(
  address: string,
  began: number,
): Promise<{ readonly first: string; readonly lines: number }> {
  const child = run(["seq", "list", "--endpoint", address, "--timeout", "1m"]);
  let first = "";
  let lines = 0;
  if (child.stdout === null) throw new Error("the standard output of seq list is not a pipe");
  for await (const _ of createInterface({ input: child.stdout })) {
    if (lines === 0) first = seconds(began);
    lines += 1;
  }
  return { first, lines };
}

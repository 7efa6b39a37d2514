/** `tsoracle recover`: two of three disks are lost, and the cluster continues from the third. */
import { chownSync, cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { OracleClient } from "../../../src/client/index.ts";
import { readOracle } from "../../../src/recovery/state/stopped-node.ts";
import { copyDirectory } from "../../support/disk/copy-directory.ts";
import { permitCluster } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { type Ended, Processes, type Running } from "../../support/processes/server-process.ts";
import { readScreen } from "../../support/restore-report.ts";

const KEYS = ["orders", "invoices", "tickets"];

const processes = new Processes();
afterAll(() => processes.end());

/** What callers have received before the disks were lost. */
const received = { timestamp: 0n, epoch: 0n, next: new Map<string, bigint>() };

let root: string;
let endpoints: readonly string[];
let lists: readonly string[];

const dataDir = (node: number): string => join(root, `${node}`);

function start(node: number, directory = dataDir(node), ...args: readonly string[]): Running {
  const [peers = "", clients = ""] = lists;
  return processes.start([
    ...["serve", "paxos", "--node-id", `${node}`, "--data-dir", directory],
    ...["--peers", peers, "--tso-peers", clients, ...args],
  ]);
}

function recover(directory: string, ...args: readonly string[]): Promise<Ended> {
  return processes.run(["recover", "--data-dir", directory, ...args]);
}

/** The next value of each sequence, from whichever node serves. */
async function nextValues(): Promise<ReadonlyMap<string, bigint>> {
  await using client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  const values = new Map<string, bigint>();
  for (const key of KEYS) values.set(key, (await client.getSeq(key)).start);
  return values;
}

/** What the callers had received, and so many more. */
function receivedPlus(more: bigint): ReadonlyMap<string, bigint> {
  return new Map(KEYS.map((key) => [key, (received.next.get(key) ?? 0n) + more]));
}

/** Asks for numbers and timestamps until the signal, and notes the highest. */
async function load(client: OracleClient, key: string, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const block = await client.getSeq(key, 3).catch(() => undefined);
    const timestamp = await client.getTs().catch(() => 0n);
    if (timestamp > received.timestamp) received.timestamp = timestamp;
    if (block === undefined) continue;
    if (block.epoch > received.epoch) received.epoch = block.epoch;
    received.next.set(key, block.start + BigInt(block.count));
  }
}

beforeAll(async () => {
  root = processes.directory();
  const addresses = (await reservePorts(6)).map((port) => `127.0.0.1:${port}`);
  endpoints = addresses.slice(0, 3);
  lists = [addresses.slice(3), endpoints].map((each) =>
    each.map((address, index) => `${index + 1}=${address}`).join(","),
  );
  permitCluster(dataDir(1));
  const nodes = [1, 2, 3].map((node) => start(node));
  await Promise.any(nodes.map((node) => node.serving()));
  const client = OracleClient.connect(endpoints);
  const end = new AbortController();
  const loads = KEYS.map((key) => load(client, key, end.signal));
  while ((received.next.get("tickets") ?? 0n) < 60n) await client.getTs();
  const killed = nodes.map((node) => node.kill());
  end.abort();
  await Promise.all(killed);
  await client.close();
  await Promise.all(loads);
});

/** A copy of the directory that is left, for a test that changes it. */
function copy(): string {
  const directory = join(processes.directory(), "copy");
  copyDirectory(dataDir(1), directory);
  return directory;
}

function fileOf(lines: readonly string[], header = "key\tnext\n"): string {
  const file = join(processes.directory(), "sequences.txt");
  writeFileSync(file, header + lines.join(""));
  return file;
}

test("while another node answers, nothing is changed", async () => {
  const other = start(2);
  await other.logged("cluster-joined");
  expect(await recover(dataDir(1), "--nothing-is-missing")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /a node is running at \S+, the address of node 2.*Nothing was changed/,
    ),
  });
  const running = start(1);
  await running.logged("cluster-joined");
  expect(await recover(dataDir(1), "--skip", "5")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("TSO_LOCKED"),
  });
  await Promise.all([other.kill(), running.kill()]);
});

describe("wrong input changes nothing", () => {
  test.each([
    ["no answer", [], /^error: nothing was changed: specify what this disk is missing/m],
    [
      "two answers",
      ["--skip", "5", "--nothing-is-missing"],
      /--nothing-is-missing cannot be combined with/,
    ],
    ["no number", ["--skip", ""], /"" is not a whole number from 0/],
    [
      "a time for a timestamp",
      ["--skip", "1", "--above", "1766536659000"],
      /corresponds to 1970-.*not a time/,
    ],
    ["a far timestamp", ["--skip", "1", "--above", "9223372036854775807"], /would be skipped/],
    [
      "a far number",
      ["--skip", "999999999999999"],
      /is at \d+ and would advance by 999999999999999,/,
    ],
  ] as const)("%s", async (_, args, message) => {
    const { code, stderr } = await runInProcess(["recover", "--data-dir", dataDir(1), ...args]);
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringMatching(message) });
    expect(readFileSync(join(dataDir(1), "ENGINE"), "utf8")).toContain("engine wal");
  });

  test("a file with a wrong line", async () => {
    const file = fileOf(["orders\t70\n", "invoices\tmany\n"]);
    expect(await recover(dataDir(1), "--sequences", file)).toMatchObject({
      code: 2,
      stdout: "",
      stderr: expect.stringContaining(`${file} line 3: "many" is not a whole number`),
    });
  });

  test("a directory of something else", async () => {
    const directory = processes.directory();
    expect(await recover(join(directory, "none"), "--skip", "1")).toMatchObject({ code: 2 });
    expect(await recover(directory, "--skip", "1")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`${directory} has no data`),
    });
    const server = await processes.serve(join(directory, "single"));
    await server.stop();
    expect(await recover(join(directory, "single"), "--skip", "1")).toMatchObject({ code: 1 });
  });
});

test.skipIf(process.getuid?.() !== 0)("root makes no files that the node cannot use", async () => {
  const directory = copy();
  chownSync(directory, 12_345, 12_345);
  expect(await recover(directory, "--skip", "1")).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("belongs to user 12345"),
  });
});

test("a list from Windows, with keys that the disk lacks and without some that it has", async () => {
  const file = fileOf(["orders\t1000000\r\n", "only there\t7\r\n"], "\ufeffkey\tnext\r\n");
  const { code, stdout, stderr } = await recover(
    copy(),
    "--sequences",
    file,
    "--json",
    "--allow-unlisted-keys",
  );
  expect(code, stderr).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({ sequences: 4, raised: 1, created: 1, unlisted: 2 });
});

test("a list that is too low, or omits sequences, is refused", async () => {
  const directory = copy();
  expect(await recover(directory, "--sequences", fileOf(["orders\t0\n"]))).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/"invoices".*"orders" \(0, /),
  });
  expect(existsSync(join(directory, "before-recovery"))).toBe(false);
});

test("a second run only raises, in the same cluster, and counts --skip from the same values", async () => {
  const directory = copy();
  const run = async (...args: readonly string[]) => {
    const { code, stdout, stderr } = await recover(directory, ...args, "--json");
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    return JSON.parse(stdout);
  };
  const next = async (): Promise<Record<string, bigint>> => {
    const { tables } = await readOracle(directory, { withUndecided: true });
    return Object.fromEntries([...tables.sequences()].map(([key, state]) => [key, state.next]));
  };
  const { invoices = 0n, tickets = 0n } = await next();
  const misspelt = ["--sequences", fileOf(["Orders\t500000\n"]), "--skip", "10"];
  expect(await recover(directory, ...misspelt)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(
      '"Orders" is a new key, but the similar stored key "orders" is',
    ),
  });
  const first = await run(...misspelt, "--allow-similar-keys");
  expect(first.keys).toMatchObject({ created: ["Orders"], unlisted: expect.arrayContaining(KEYS) });

  const second = await run(
    "--sequences",
    fileOf(["orders\t500000\n"]),
    "--skip",
    "10",
    "--allow-unlisted-keys",
  );
  expect(second).toMatchObject({
    cluster: first.cluster,
    keys: { raised: ["orders"], created: [] },
    frontierLease: { boundMs: first.frontierLease.boundMs },
  });
  await run("--sequences", fileOf(["orders\t7\n"]), "--skip", "25", "--allow-unlisted-keys");
  expect(await next()).toEqual({
    Orders: 500_010n,
    orders: 500_000n,
    invoices: invoices + 25n,
    tickets: tickets + 25n,
  });

  const node = start(1, directory);
  await node.serving();
  expect((await nextValues()).get("orders")).toBe(500_000n);
  await node.stop();
  await run("--sequences", fileOf(["orders\t600000\n"]), "--allow-unlisted-keys");
  expect((await next())["orders"]).toBe(600_000n);
});

test("the node continues alone above all granted values, and its old files cannot be started again", async () => {
  for (const lost of [2, 3]) rmSync(dataDir(lost), { recursive: true });
  const records = [...received.next].map(([key, value]) => `${key}\t${value + 100n}\n`);
  const { code, stdout, stderr } = await recover(dataDir(1), "--sequences", fileOf(records));
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const report = readScreen({ stdout, stderr });
  expect(report).toMatch(/^- last entry: \d+, written between 20\d\d-\S+Z and 20\d\d-\S+Z/m);
  expect(report).toMatch(/^sequences: 3 raised, 0 new;/m);
  expect(report).toMatch(/^- raised: "\w+" from \d+ to \d+/m);
  expect(report).toMatch(
    /^- any claims of sequences made after the last entry.*^- any leases: until 20\S+Z/ms,
  );

  const old = join(processes.directory(), "old");
  cpSync(join(dataDir(1), "before-recovery"), old, { recursive: true });
  expect(await start(1, old).ended).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`${old} is being recovered`),
  });

  const node = start(1);
  const address = await node.serving();
  expect(await nextValues()).toEqual(receivedPlus(100n));
  const client = OracleClient.connect(address);
  const { first, epoch } = await client.getTsRange(1);
  await client.close();
  expect(first).toBeGreaterThan(received.timestamp);
  expect(epoch).toBeGreaterThan(received.epoch);

  // another machine, with its command line of before and an empty disk
  const [, through = ""] = /--join (\S+);/.exec(stdout) ?? [];
  const other = start(2, dataDir(2), "--join", through);
  await other.logged("cluster-joined");
  const promote = ["admin", "promote", "4", "--endpoints", address, "--timeout", "60s"];
  await expect.poll(async () => (await processes.run(promote)).code, { timeout: 60_000 }).toBe(0);
  expect(await nextValues()).toEqual(receivedPlus(101n));
  await Promise.all([node.stop(), other.stop()]);
  const again = start(1);
  const second = start(2, dataDir(2), "--join", through);
  expect(await nextValues()).toEqual(receivedPlus(102n));
  await Promise.all([again.stop(), second.stop()]);
});

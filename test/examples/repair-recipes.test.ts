/** Runs the examples that record, migrate, remove and bring back an application's rows. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterEach, expect, test } from "vitest";
import { appendToTrail } from "../../examples/audit-trail/trail.ts";
import { defineMachine, restoreBackup, startNode, table } from "../../src/app/index.ts";
import { silentLogger } from "../../src/lib/base/logger.ts";
import { DAY_MS } from "../../src/lib/platform/format.ts";
import { startBank } from "../support/bank.ts";
import { listPaths } from "../support/disk/archives.ts";
import { ROOT, readFile, readShownOutput } from "../support/manual.ts";
import { exampleOutput } from "../support/processes/examples.ts";
import { Processes } from "../support/processes/server-process.ts";

const processes = new Processes();
afterEach(() => processes.end());

test("new-version: the migration computes the balances, and a repeated order adds nothing", async () => {
  expect(await exampleOutput("new-version")).toBe("acme owes 1200 in version 2\n");
});

test("move-old-rows: only the stored rows are deleted, and their orders keep their numbers", async () => {
  const output = await exampleOutput("move-old-rows");
  expect(output).toBe("stored 1\norder-1 still has invoice 1\nkept 2\n");
});

test("audit-trail: the consumer records a correction with its reason", async () => {
  expect(await exampleOutput("audit-trail/main")).toBe(readShownOutput("audit-trail"));
});

test("the audit trail has callers and reasons after the erasure, but no key or row", async () => {
  const cwd = processes.directory();
  const eraseWithinDays = 0.001;
  await using run = await startBank({ nodes: 1, eraseWithinDays });
  const { cluster } = run;
  const node = cluster.node(1);
  const changes: Parameters<typeof appendToTrail>[1][] = [];
  node.consume("a", "audit", (change) => changes.push(change), { from: "now" });
  await cluster.connect({ user: "alice" }).machines.a.set({ "Ada Lovelace": 1815 });
  const cursor = await run.findCursor();
  await node.revert("a", cursor, { reason: "ticket-4711" });
  await cluster.pass(eraseWithinDays * DAY_MS);
  const archive = run.archives.get(1) ?? expect.fail("no archive");
  for (const path of await listPaths(archive)) {
    expect(Buffer.from(archive.bytesOf(path)).toString()).not.toMatch(/Lovelace|ticket-4711/);
  }

  // Simulated time does not wait for real files, so the handler runs afterwards.
  for (const change of changes) await appendToTrail(join(cwd, "trail"), change);
  const lines = readFileSync(join(cwd, "trail"), "utf8").trim().split("\n");
  const common = {
    cursor: expect.any(String),
    time: expect.any(String),
    tables: ["accounts"],
    numbers: [],
  };
  expect(lines.map((line) => JSON.parse(line))).toEqual([
    { ...common, command: "set", user: "alice", cursor },
    { ...common, command: "#revert", reason: "ticket-4711", reverts: cursor },
  ]);
});

const ledger = defineMachine({
  state: { invoices: table<string, { number: bigint; at: Date }>() },
  feed: { retentionBytes: 1_000_000 },
  commands: {
    issue({ invoices }, order: string, tx) {
      const invoice = invoices.get(order) ?? {
        number: tx.nextNumber("invoices", { first: 1n }),
        at: tx.now,
      };
      invoices.set(order, invoice);
      return invoice;
    },
    purge({ invoices }) {
      for (const order of invoices.keys()) invoices.delete(order);
    },
  },
});

test("the records that a restore has discarded come back with their numbers", async () => {
  const cwd = processes.directory();
  const archive = join(cwd, "archive");
  const options = { machines: { ledger }, archive: { directory: archive }, logger: silentLogger };
  const orders = Array.from({ length: 103 }, (_, at) => `order-${at}`);
  await using old = await startNode({ ...options, directory: join(cwd, "data"), init: true });
  const issue = (node: typeof old, some: readonly string[]) =>
    Promise.all(some.map((order) => node.machines.ledger.issue(order)));
  await old.waitFor(() => old.status().archive?.ranges[0]);
  const kept = await issue(old, orders.slice(0, 2));
  await old.machines.ledger.purge();
  const { cursor: until = "" } = await old.scan("ledger");
  const discarded = await issue(old, orders.slice(2));
  await issue(old, ["order-0"]);
  await old.close();
  const directory = join(cwd, "restored");
  await restoreBackup({ archive, directory, until, skip: 0 });

  const page = readFile("examples/discarded-records/README.md").replace(/\d{15}-\w{8}/, until);
  const blocks = Array.from(page.matchAll(/```\w+\n(.*?)```/gs), ([, code = ""]) => code);
  async function runNextBlock(variables = {}): Promise<string> {
    const script = `
      tsoracle() { node "$ROOT/bin/tsoracle.js" "$@"; }
      npx() { file=$2; shift 2; node --import "$TSX" "$ROOT/$file" "$@"; }
      ${blocks.shift()}`;
    const env = { ...process.env, ROOT, TSX: import.meta.resolve("tsx"), ...variables };
    return (await promisify(execFile)("sh", ["-ec", script], { cwd, env })).stdout;
  }
  await runNextBlock();
  expect(await runNextBlock()).toMatch(/^.*order-0.* -> .*"104".*\n.*order-1.* -> deleted\n$/);
  const oracle = { listen: "127.0.0.1:0" };
  await using node = await startNode({
    ...options,
    directory,
    oracle,
    allowRemoteCorrections: true,
  });
  await runNextBlock({ TSORACLE_ENDPOINTS: node.server.address });
  expect(blocks).toEqual([]);
  expect(await issue(node, orders)).toEqual([...kept, ...discarded]);
  expect(await issue(node, ["new"])).toMatchObject([{ number: 105n }]);
});

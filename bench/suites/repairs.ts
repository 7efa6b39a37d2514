/**
 * The cost of repairs, compared with another built checkout: reverting one row among a million, and
 * the rate of 64 authenticated callers whose changes a feed records. The sides alternate, and each
 * measurement has its own process, which runs both the node and its callers.
 *
 *     npm run bench -- repairs --other CHECKOUT [--rows N] [--rounds N]
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import type * as App from "../../src/app/index.ts";
import { silentLogger } from "../../src/base/logger.ts";
import type * as Client from "../../src/client/index.ts";
import { createToken } from "../../src/server/access/rules.ts";

const { values } = parseArgs({
  options: {
    other: { type: "string" },
    rows: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "5" },
    measure: { type: "string" },
  },
});

const CALLERS = 64;
const LOAD_ROWS = 2_000;
const WARM_UP_MS = 2_000;
const MEASURED_MS = 5_000;

if (values.measure !== undefined) await measure(values.measure);
else if (values.other !== undefined) compare({ this: resolve("."), other: resolve(values.other) });
else throw new Error("specify a built checkout with --other");

function compare(sides: Record<string, string>): void {
  const program = ["--import", "tsx", fileURLToPath(import.meta.url), "--rows", values.rows];
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const [side, checkout] of Object.entries(sides)) {
      const line = execFileSync(process.execPath, [...program, "--measure", checkout]);
      console.log(side.padEnd(6), String(line).trim());
    }
  }
}

async function measure(checkout: string): Promise<void> {
  const load = (entry: string) =>
    import(pathToFileURL(join(checkout, "dist", entry, "index.js")).href);
  const app: typeof App = await load("app");
  const root = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
  try {
    const rate = await measureRate(app, await load("client"), root);
    const revertMs = await measureRevert(app, root);
    console.log(`${Math.round(rate)} calls/s; revert: ${Math.round(revertMs)} processor ms`);
  } finally {
    rmSync(root, { recursive: true });
  }
}

function defineShop({ defineMachine, table }: typeof App) {
  return defineMachine({
    state: { orders: table<string, { customer: string; cents: number }>() },
    feed: { retentionBytes: 1_000_000 },
    commands: {
      put({ orders }, { from, count }: { from: number; count: number }) {
        for (let id = from; id < from + count; id++) {
          orders.set(`order-${id}`, { customer: `customer-${id % 1_000}`, cents: count });
        }
      },
    },
  });
}

async function measureRate(
  app: typeof App,
  { connect }: typeof Client,
  root: string,
): Promise<number> {
  const { token, hash } = createToken();
  const machines = { shop: defineShop(app) };
  await using node = await app.startNode({
    directory: join(root, "rate"),
    init: true,
    machines,
    expose: { shop: ["put"] },
    access: { "web-shop": { tokens: [hash], call: { shop: true } } },
    oracle: { listen: "127.0.0.1:0" },
    logger: silentLogger,
  });
  await using client = connect<typeof machines>({ endpoints: `${node.server.address}`, token });
  let calls = 0;
  for (const ms of [WARM_UP_MS, MEASURED_MS]) {
    calls = 0;
    const endsAt = performance.now() + ms;
    const call = async (): Promise<void> => {
      while (performance.now() < endsAt) {
        await client.machines.shop.put({ from: calls++ % 1_000, count: 1 });
      }
    };
    await Promise.all(Array.from({ length: CALLERS }, call));
  }
  return calls / (MEASURED_MS / 1_000);
}

/** Adds the archive after the load, so that its base has all rows. */
async function measureRevert(app: typeof App, root: string): Promise<number> {
  const options = {
    directory: join(root, "revert"),
    machines: { shop: defineShop(app) },
    deadlineMs: 600_000,
  };
  const loading = await app.startNode({ ...options, init: true });
  for (let from = 0; from < Number(values.rows); from += LOAD_ROWS) {
    await loading.machines.shop.put({ from, count: LOAD_ROWS });
  }
  await loading.close();
  await using node = await app.startNode({
    ...options,
    archive: { directory: join(root, "archive") },
  });
  await node.waitFor(() => node.status().archive?.ranges[0]);
  await node.machines.shop.put({ from: 7, count: 1 });
  const { cursor = "" } = await node.scan("shop");
  const before = process.cpuUsage();
  const { restored } = await node.revert("shop", cursor);
  const { user, system } = process.cpuUsage(before);
  if (restored !== 1) throw new Error(`the revert restored ${restored} rows`);
  return (user + system) / 1_000;
}

/**
 * The cost of an archive with a million rows, compared with another built checkout: the rate of 64
 * callers with and without it, a scheduled check, and reading one row. The sides alternate.
 *
 *     npm run bench -- archive --other CHECKOUT [--rows N] [--rounds N]
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import type * as App from "../../src/app/index.ts";

const { values } = parseArgs({
  options: {
    other: { type: "string" },
    rows: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "3" },
  },
});
if (values.other === undefined) throw new Error("specify a built checkout with --other");

const CALLERS = 64;
const LOAD_ROWS = 2_000;
const MEASURED_MS = 5_000;
const REPORT_USAGE =
  'data:text/javascript,process.on("exit",()=>console.error("\\n"+JSON.stringify(process.resourceUsage())))';
const SIDES = { this: resolve("."), other: resolve(values.other) };
const rows = Number(values.rows);
const root = mkdtempSync(join(tmpdir(), "tsoracle-bench-"));
const samples = new Map<string, number[]>();

try {
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const [side, checkout] of Object.entries(SIDES)) {
      const archive = join(root, "archive");
      record(`${side}: calls/s without an archive`, await measureRate(checkout, undefined));
      record(
        `${side}: calls/s with an archive`,
        await measureRate(checkout, { directory: archive }),
      );
      const bases = readdirSync(join(archive, "_bases")).filter((name) => name.endsWith(".range"));
      record(`${side}: bases`, bases.length);
      const newest = side === "this" ? ["--newest"] : [];
      measureCommand(`${side}: verify`, checkout, ["archive", "verify", archive, ...newest]);
      measureCommand(`${side}: get`, checkout, [
        "tables",
        "get",
        "shop",
        "orders",
        "order-7",
        "--archive",
        archive,
      ]);
      rmSync(archive, { recursive: true });
    }
  }
  for (const [name, all] of samples) {
    console.log(
      name.padEnd(36),
      all
        .toSorted((a, b) => a - b)
        .map(Math.round)
        .join(" "),
    );
  }
} finally {
  rmSync(root, { recursive: true });
}

function record(name: string, value: number): void {
  samples.set(name, [...(samples.get(name) ?? []), value]);
}

/** Loads the rows into a new node, and returns the calls per second that then rewrite them. */
async function measureRate(checkout: string, archive: App.NodeArchiveOptions | undefined) {
  const app: typeof App = await import(pathToFileURL(join(checkout, "dist/app/index.js")).href);
  const shop = app.defineMachine({
    state: { orders: app.table<string, { customer: string; cents: number }>() },
    commands: {
      put({ orders }, { from, count }: { from: number; count: number }) {
        for (let id = from; id < from + count; id++) {
          orders.set(`order-${id}`, { customer: `customer-${id % 1_000}`, cents: id });
        }
      },
    },
  });
  const directory = mkdtempSync(join(root, "data-"));
  await using node = await app.startNode({ directory, init: true, machines: { shop }, archive });
  const { put } = node.machines.shop;
  for (let from = 0; from < rows; from += LOAD_ROWS) await put({ from, count: LOAD_ROWS });
  // This waits for any snapshot that the load has caused.
  await node.log.snapshot({ deadlineMs: 600_000 });
  let calls = 0;
  const endsAt = performance.now() + MEASURED_MS;
  const call = async (): Promise<void> => {
    while (performance.now() < endsAt) await put({ from: calls++ % rows, count: 1 });
  };
  await Promise.all(Array.from({ length: CALLERS }, call));
  return calls / (MEASURED_MS / 1_000);
}

function measureCommand(name: string, checkout: string, args: readonly string[]): void {
  const command = ["--import", REPORT_USAGE, join(checkout, "bin/tsoracle.js"), ...args];
  // A direct child would report this process's memory as its peak, so a shell forks the command.
  const { status, stderr } = spawnSync(
    "sh",
    ["-c", '"$@"; exit', "sh", process.execPath, ...command],
    { encoding: "utf8" },
  );
  if (status !== 0) throw new Error(stderr);
  const usage: NodeJS.ResourceUsage = JSON.parse(stderr.trim().split("\n").at(-1) ?? "");
  record(`${name}, processor ms`, (usage.userCPUTime + usage.systemCPUTime) / 1_000);
  record(`${name}, peak MiB`, usage.maxRSS / 1_024);
}

/** Exports that other programs load, and tools whose heap is too small for a machine. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { defineMachine, restoreBackup, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { appendFeed } from "../../support/disk/bare-archive.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { PostgresServer } from "../../support/postgres/postgres-server.ts";
import { COMMAND } from "../../support/processes/server-process.ts";
import { isNightly } from "../../support/seeds.ts";
import { isMissing } from "../../support/tools.ts";

type Row = Record<string, unknown>;

const books = defineMachine({
  state: { sales: table<bigint, unknown>().indexed({ byShop: ["shop", "year"] }) },
  feed: { retentionBytes: 8 * 1024 * 1024 },
  commands: {
    add({ sales }, rows: Row[], tx) {
      for (const row of rows) sales.set(tx.nextNumber("sales", { first: 1n }), row);
    },
  },
});

async function start(rows: Row[]) {
  const root = mkdtempSync(join(tmpdir(), "exports-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const path = (name: string): string => join(root, name);
  const options = { directory: path("data"), init: true, logger: silentLogger };
  const node = await startNode({ ...options, machines: { books } });
  onTestFinished(() => node.close());
  await node.machines.books.add(rows);
  await node.read(({ books }) => books.sales.index("byShop").keys());
  await node.backup(path("backup"));
  const exportSales = (...args: string[]) =>
    runInProcess(["tables", "export", "books", "sales", "--backup", path("backup"), ...args]);
  return { node, path, exportSales };
}

test.skipIf(isMissing("postgres"))("PostgreSQL loads the exact values of plain CSV", async () => {
  const at = new Date("2027-01-31T09:30:00.123Z");
  const data = Buffer.of(0, 92, 255);
  const text = '=Zoë, "a"\r\n- b\\';
  const { exportSales } = await start([
    { net: "100.00", text, big: 2n ** 64n - 1n, at, data, more: ["-1"], paid: true },
    { text: "", net: "-40.00", big: -(2n ** 63n), data: Buffer.of(), paid: false },
    { net: 15.5, text: null },
  ]);
  const columns = "key,net,text,big,at,data,more,paid";
  const { stdout, stderr } = await exportSales("--format", "plain-csv", "--columns", columns);
  expect(stderr).toBe("");
  const postgres = await PostgresServer.start({ files: { "sales.csv": stdout } });
  onTestFinished(() => postgres.close());
  const loaded = await postgres.sql(`
    create table sales (key bigint, net numeric, text text, big numeric, at timestamptz,
      data bytea, more jsonb, paid boolean);
    copy sales from '${postgres.directory}/sales.csv' (format csv, header match);
    select * from sales order by key`);
  expect(loaded.map(Object.values)).toEqual([
    ["1", "100.00", text, "18446744073709551615", at, data, ["-1"], true],
    ["2", "-40.00", "", "-9223372036854775808", null, Buffer.of(), null, false],
    ["3", "15.5", null, null, null, null, null, null],
  ]);
});

test("an export follows an index, and refuses what it cannot deliver", async () => {
  const { path, exportSales } = await start([
    { shop: "b", year: 2026 },
    { shop: "a", year: 2026 },
    { shop: "b", year: 2025 },
    { shop: "b" },
  ]);
  const select = (...args: string[]) =>
    exportSales("--format=plain-csv", "--columns=key", "--index=byShop", ...args);
  expect(await select()).toMatchObject({
    stdout: '"key"\n2\n3\n1\n',
    stderr: expect.stringContaining("1 of the 4 rows"),
  });
  expect((await select("--prefix=b")).stdout).toBe('"key"\n3\n1\n');
  expect((await select("--prefix=b", "--prefix=2026")).stdout).toBe('"key"\n1\n');
  expect(await select("--prefix=b,2026", path("out"))).toMatchObject({ code: 1 });
  expect(existsSync(path("out"))).toBe(false);
  expectUsageError(await select("--prefix=b", "--prefix=1", "--prefix=1"), ["shop, year"]);
  expectUsageError(await exportSales("--index=shop"), ["byShop"]);
  expectUsageError(await exportSales("--prefix=b"), ["--index"]);
  expectUsageError(await exportSales("--columns=key"), ["--format"]);
  expectUsageError(await select("--columns=key"), ["once"]);
  for (const name of ["x.xlsx", "x.TSV", "x.csv.gz"]) {
    expectUsageError(await exportSales(path(name)), [name]);
  }
});

test("a drill skips nothing, skip can be a bigint, and gzip is named", async () => {
  const { path } = await start([{}]);
  const file = path("backup");
  const drill = await restoreBackup({ file, directory: path("a"), skip: 0 });
  expect(drill.sequences).toEqual({ sales: 2n });
  expect(drill.report.join("\n")).toContain("were not raised");
  const { sequences } = await restoreBackup({ file, directory: path("b"), skip: 5n });
  expect(sequences).toEqual({ sales: 7n });
  expect((await runInProcess(["import", file, "--data-dir", path("c"), "--skip=0"])).code).toBe(0);
  writeFileSync(file, gzipSync(readFileSync(file)));
  await expect(restoreBackup({ file, directory: path("d"), skip: 0 })).rejects.toThrow("gzip");
});

test.runIf(isNightly)("a heap that is too small is an error that names the remedy", async () => {
  const { node, path } = await start([{}]);
  const rows = Array.from({ length: 50 }, () => ({ text: "x".repeat(5_000) }));
  for (let round = 0; round < 300; round++) {
    await node.machines.books.add(rows);
    if (round % 20 === 19) await appendFeed(node, "books", { directory: path("archive") });
  }
  await node.backup(path("full"));
  await node.close();
  const run = (mib: number, args: string[]) =>
    spawnSync(process.execPath, [COMMAND, ...args], {
      env: { NODE_OPTIONS: `--max-old-space-size=${mib}` },
      encoding: "utf8",
    });
  const restore = ["--archive", path("archive"), "--skip=0", "--data-dir"];
  const readAdvice = (args: string[]): number => {
    const { status, stderr } = run(64, args);
    expect(status, stderr).toBe(1);
    expect(stderr).toContain("NODE_OPTIONS=--max-old-space-size=");
    return Number(/NODE_OPTIONS=\D+(\d+)/.exec(stderr)?.[1]);
  };
  for (const args of [
    ["tables", "list", "--backup", path("full")],
    ["import", path("full"), ...restore, path("from-full")],
  ]) {
    const { status, stderr } = run(readAdvice(args), args);
    expect(status, stderr).toBe(0);
  }
  // The final size of a replay is unknown, so its advice is only a lower bound.
  for (const args of [
    ["tables", "list", "--data-dir", path("data")],
    ["import", path("backup"), ...restore, path("from-archive")],
  ]) {
    expect(readAdvice(args)).toBeGreaterThan(64);
  }
  expect(existsSync(path("from-archive"))).toBe(false);
});

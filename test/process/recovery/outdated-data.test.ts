/** The commands and procedures for nodes that start on a copy of their data. */

import { cpSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { listBases } from "../../../src/app/archive/files/base-list.ts";
import { encodeBase, toBasePath } from "../../../src/app/archive/files/bases.ts";
import { defineMachine, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { permitCluster } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { findCommands, readFile } from "../../support/manual.ts";
import { Processes } from "../../support/processes/server-process.ts";

const shop = defineMachine({
  state: { orders: table<string, bigint>() },
  commands: {
    buy({ orders }, id: string, tx) {
      orders.set(id, tx.nextNumber("receipts", { first: 1n }));
      return orders.get(id);
    },
  },
});

const processes = new Processes();
let cwd = "";
const run = (line: string) => runInProcess(line.split(" "), { cwd });
const start = (data: string, hasArchive = true) =>
  startNode({
    directory: join(cwd, data),
    archive: hasArchive ? { directory: join(cwd, "archive") } : undefined,
    machines: { shop },
    oracle: { listen: "127.0.0.1:0" },
    deadlineMs: 60_000,
    logger: silentLogger,
  });

async function buy(data: string, id: string) {
  await using node = await start(data);
  const number = await node.machines.shop.buy(id);
  const sinceMs = Date.now();
  await node.waitFor(() => Date.now() - Number(node.status().archive?.lagMs) > sinceMs);
  return number;
}

beforeEach(async () => {
  cwd = processes.directory();
  permitCluster(join(cwd, "data"));
  {
    await using node = await start("data", false);
    await node.backup(join(cwd, "first-backup"));
  }
  await buy("data", "a");
  cpSync(join(cwd, "data"), join(cwd, "old"), { recursive: true });
  await buy("data", "b");
});
afterEach(() => processes.end());

test("the status advises the restore, and an acceptance prints its limits", async () => {
  await using node = await start("old");
  await expect(node.machines.shop.buy("c")).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  const { stdout } = await run(`status --endpoints ${node.server.address}`);
  expect(stdout).toMatch(/^down: the data is outdated/);
  expect(stdout).toContain("restore");
  expect(stdout).not.toContain("assign");
  const assigned = await run(`archive assign archive ${/[\da-f]{32}/.exec(stdout)}`);
  expect(assigned.code).toBe(0);
  expect(assigned.stdout).toMatch(/unsafe.*epochs.*clients/s);
  await node.waitFor(() => node.status().problems.length === 0);
  expect(await node.machines.shop.buy("c")).toBe(3n);
});

test("a restore keeps the commands that the old copy lacks", async () => {
  await expect(buy("old", "c")).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  expect(await run("import --archive archive --data-dir new --skip 0")).toMatchObject({ code: 0 });
  expect(await buy("new", "c")).toBe(3n);
  expect((await run("tables get shop orders b --data-dir new")).stdout).toContain('"2"');
});

test("a backup from before the archive began does not repeat its numbers", async () => {
  expect(await run("import first-backup --data-dir new --skip 0")).toMatchObject({ code: 0 });
  await using node = await start("new");
  await expect(node.machines.shop.buy("c")).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  await run(`archive assign archive ${node.status().clusterId}`);
  await node.waitFor(() => node.status().problems.length === 0);
  expect(await node.machines.shop.buy("c")).toBe(3n);
});

test("a drill from the old copy runs next to the archive, and does not stop production", async () => {
  {
    await using old = await start("old");
    await old.waitFor(() => old.status().problems[0]);
    await old.backup(join(cwd, "backup"));
  }
  expect(await run("import backup --data-dir drill --skip 0 --drill")).toMatchObject({ code: 0 });
  {
    await using drill = await start("drill");
    for (const id of "xyz") await drill.machines.shop.buy(id);
    expect(await drill.waitFor(() => drill.status().archive?.problem)).toContain("drill");
  }
  expect(await buy("data", "c")).toBe(3n);
});

test("the report of a restore names the backup from which --skip counts", async () => {
  const current = await run("import --archive archive --data-dir current --skip 100");
  expect(current.stdout).toMatch(/--skip 100.* the end of the archive/);
  expect(current.stdout).not.toContain("getSeq");
  // Releases up to 0.11.0 write no supplement.
  const root = join(cwd, "archive");
  for (const base of (await listBases(nodeDisk, root)).bases) {
    const path = toBasePath(root, base.serial, "range");
    await writeFile(path, encodeBase({ ...base, supplement: undefined }));
  }
  const { stdout } = await run("import --archive archive --data-dir new --skip 100");
  expect(stdout).toMatch(/--skip 100.*getSeq\s+from\s+the\s+base\s+backup/s);
  const fromFile = await run("import first-backup --data-dir other --skip 0");
  expect(fromFile.stdout).toMatch(/--skip 0.*backup file/);
});

test("the manual's staging system leaves production alone, even with its archive", async () => {
  {
    await using production = await start("data");
    await production.waitFor(() => true);
    const env = { TSORACLE_ENDPOINTS: `${production.server.address}` };
    const [, section = ""] = readFile("docs/operations/archive.md").split(/^## (?:Make a|Copy)/m);
    for (const command of findCommands(section)) {
      const args = command.split(" ").slice(1);
      expect(await runInProcess(args, { cwd, env })).toMatchObject({ code: 0 });
    }
  }
  await using staging = await start("staging");
  expect(await staging.machines.shop.buy("test")).toBe(3n);
  await staging.waitFor(() => staging.status().archive?.problem);
  expect(await buy("data", "c")).toBe(3n);
});

test("production that a copy has stopped resumes without the copy's rows", async () => {
  cpSync(join(cwd, "data"), join(cwd, "copy"), { recursive: true });
  await buy("copy", "test");
  await using node = await start("data");
  await expect(node.machines.shop.buy("c")).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  await run(`archive assign archive ${node.status().clusterId}`);
  await node.waitFor(() => node.status().problems.length === 0);
  expect(await node.machines.shop.buy("c")).toBe(4n);
  expect(await node.read(({ shop }) => shop.orders.keys())).toEqual(["a", "b", "c"]);
});

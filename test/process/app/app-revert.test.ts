/** Reverts on real files, through the API and the command line. */
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";

type Row = { readonly place?: number; readonly note?: string };

const feed = { retentionBytes: 400_000 };
const shop = defineMachine({
  state: { items: table<number, Row>().indexed({ byPlace: { fields: ["place"], unique: true } }) },
  feed,
  commands: {
    write({ items }, rows: readonly (readonly [number, Row | null])[]) {
      for (const [key] of rows) items.delete(key);
      for (const [key, row] of rows) if (row !== null) items.set(key, row);
    },
    fill({ items }, { key, bytes }: { key: number; bytes: number }) {
      items.set(key, { note: "x".repeat(bytes) });
    },
    sell({ items }, key: number, tx) {
      items.set(key, { note: `${tx.nextNumber("sales", { first: 1n })}` });
    },
  },
});

let root = "";
beforeEach(() => {
  const created = mkdtempSync(join(tmpdir(), "app-revert-"));
  root = created;
  onTestFinished(() => rmSync(created, { recursive: true }));
});

async function start(name = "data", options: Partial<NodeOptions> = {}) {
  const directory = join(root, name);
  const node = await startNode({
    directory,
    init: !existsSync(directory),
    archive: { directory: join(root, "archive") },
    logger: silentLogger,
    ...options,
    machines: { shop, ...options.machines },
  });
  onTestFinished(() => node.close());
  const findCursor = async () => (await node.scan("shop")).cursor ?? expect.fail("no feed");
  const write = async (...rows: (readonly [number, Row | null])[]) => {
    await node.machines.shop.write(rows);
    return findCursor();
  };
  const list = () => node.read(({ shop }) => shop.items.entries());
  return { node, write, list, findCursor };
}

const place = (count: number, toPlace: (key: number) => number) =>
  Array.from({ length: count }, (_, key) => [key, { place: toPlace(key) }] as const);

test("conflicts refuse a revert before it writes, unless they are skipped", async () => {
  const { node, write, list } = await start();
  await write(...place(3, (key) => key));
  const cursor = await write([0, null], [1, null], [2, null], [3, {}]);
  await write([0, { note: "later" }], [9, { place: 1 }]);
  const before = await list();
  const conflicts = [
    { table: "items", key: 0, reason: "changed" },
    { table: "items", key: 1, reason: "index" },
  ];
  const result = { command: "write", restored: 2, conflicts, conflictCount: 2 };
  expect(await node.revert("shop", cursor, { dryRun: true })).toMatchObject(result);
  await expect(node.revert("shop", cursor)).rejects.toMatchObject({
    message: expect.stringContaining("items 0 (changed), items 1 (index)"),
    refusal: { code: "conflicts", data: { conflicts } },
  });
  for (const options of [{ dryrun: true }, { dryRun: "yes" }, true]) {
    await expect(node.revert("shop", cursor, options as never)).rejects.toThrow("INVALID_ARGUMENT");
  }
  expect(await list()).toEqual(before);
  expect(await node.revert("shop", cursor, { skipConflicts: true })).toMatchObject(result);
  expect((await list()).map(([key]) => key)).toEqual([0, 2, 9]);
});

test.each([
  ["a cycle", (key: number) => (key + 1) % 1_200],
  ["a chain upwards", (key: number) => key + 1],
  ["a chain downwards", (key: number) => key - 1],
])("unique values that moved in %s longer than a batch are put back", async (_, move) => {
  const { node, write, list } = await start();
  await write(...place(1_200, (key) => key));
  await node.revert("shop", await write(...place(1_200, move)));
  expect(await list()).toEqual(place(1_200, (key) => key));
});

test("a cycle that no batch can hold is refused", async () => {
  const { node, write } = await start();
  await write(...place(8_000, (key) => key));
  const cursor = await write(...place(8_000, (key) => (key + 1) % 8_000));
  await expect(node.revert("shop", cursor)).rejects.toThrow(/LIMIT_REACHED.*8000 rows.*cycle/);
});

test("a write between two batches stops the revert, and stays", async () => {
  const { node, write, list } = await start();
  await write(...place(2_000, (key) => key));
  const cursor = await write(...place(2_000, (key) => key).map(([key]) => [key, null] as const));
  const later = node
    .waitFor(({ shop }) => shop.items.size > 0)
    .then(() => write([1_999, { note: "later" }]));
  await expect(node.revert("shop", cursor)).rejects.toThrow(
    /OUTCOME_UNKNOWN.*items 1999 \(changed\).*already restored 1,500 rows/,
  );
  await later;
  expect(await node.revert("shop", cursor, { skipConflicts: true })).toMatchObject({
    restored: 499,
    alreadyRestored: 1_500,
  });
  expect((await list()).at(-1)).toEqual([1_999, { note: "later" }]);
});

test("a revert that does not fit in maxStateBytes writes nothing", async () => {
  const { node, write, list } = await start("data", { maxStateBytes: 1_300_000 });
  const fill = (key: number) => node.machines.shop.fill({ key, bytes: 200_000 });
  await Promise.all([0, 1, 2].map(fill));
  const cursor = await write([0, null], [1, null], [2, null]);
  await Promise.all([3, 4, 5].map(fill));
  await expect(node.revert("shop", cursor)).rejects.toThrow(/LIMIT_REACHED.*maxStateBytes/);
  expect((await list()).map(([key]) => key)).toEqual([3, 4, 5]);
});

test("a command that took numbers needs acceptGaps, and its numbers are not reused", async () => {
  const { node, list, findCursor } = await start();
  await node.machines.shop.sell(0);
  const cursor = await findCursor();
  await expect(node.revert("shop", cursor)).rejects.toMatchObject({ refusal: { code: "gaps" } });
  const { numbers } = await node.revert("shop", cursor, { acceptGaps: true });
  expect(numbers).toEqual([{ key: "sales", start: 1n, count: 1 }]);
  await node.machines.shop.sell(1);
  expect(await list()).toEqual([[1, { note: "2" }]]);
});

test("a revert never crosses a migration", async () => {
  const first = await start();
  const cursor = await first.write([0, {}]);
  await first.node.close();
  const { state, commands } = shop;
  const next = defineMachine({ state, commands, feed, version: 2, previous: shop });
  const { node } = await start("data", { machines: { shop: next } });
  await expect(
    node.revert("shop", cursor, { acceptGaps: true, skipConflicts: true }),
  ).rejects.toMatchObject({ refusal: { code: "migrated" } });
});

test("after a restore, only the changes that it has kept can be reverted", async () => {
  const old = await start();
  const kept = await old.write([0, {}]);
  const lost = await old.write([1, {}]);
  await old.node.close();
  const archive = join(root, "archive");
  await restoreBackup({ archive, directory: join(root, "new"), until: lost, skip: 0 });
  const { node, write, list } = await start("new");
  await node.waitFor(() => node.status().archive?.ranges.length === 2);
  await expect(node.revert("shop", lost)).rejects.toThrow("not in the history");
  // The feed forgets both cursors.
  for (let count = 0; count < 3; count++) await node.machines.shop.fill({ key: 1, bytes: 200_000 });
  await write([1, {}]);
  await expect(node.revert("shop", lost)).rejects.toThrow("not in the history");
  await node.revert("shop", kept);
  expect(await list()).toEqual([[1, {}]]);
});

test("the command line finds the node with the archive, and reports conflicts", async () => {
  const oracle = { listen: "127.0.0.1:0" };
  const plain = (await start("plain", { oracle, archive: undefined })).node.server.address;
  const { node, write, list } = await start("data", { oracle });
  await write([0, {}], [1, {}]);
  const cursor = await write([0, null], [1, null]);
  await write([1, { note: "later" }]);
  const run = (...args: string[]) =>
    runInProcess(["tables", "revert", "--endpoints", `${plain}`, ...args]);
  const revert = (...args: string[]) => run("--endpoints", `${node.server.address}`, ...args);
  expect(await run("shop", cursor)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("option archive"),
  });
  expect(await revert("shops", cursor)).toMatchObject({ code: 2 });
  expect(await revert("shop", "42")).toMatchObject({ code: 2 });
  expect((await revert("shop", cursor, "--dry-run")).stdout).toMatch(
    /would restore 1 row.*items +1 +changed.*needs --skip-conflicts/s,
  );
  expect(await revert("shop", cursor)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("items 1 (changed)"),
  });
  const { stdout } = await revert("shop", cursor, "--skip-conflicts", "--json");
  expect(JSON.parse(stdout)).toMatchObject({ restored: 1, conflicts: [{ key: 1 }] });
  expect((await list()).map(([key]) => key)).toEqual([0, 1]);
});

test("the command line passes over a node whose archive begins too late or has a gap", async () => {
  const listen = "127.0.0.1:0";
  const startOwn = (name: string) =>
    start(name, { oracle: { listen }, archive: { directory: join(root, `${name}-archive`) } });
  const copy = (from: string, to: string) =>
    cpSync(join(root, from), join(root, to), { recursive: true });
  const first = await startOwn("whole");
  const cursor = await first.write([0, {}]);
  await first.node.close();
  copy("whole-archive", "gap-archive");
  const { node } = await startOwn("whole");
  for (let count = 0; count < 3; count++) await node.machines.shop.fill({ key: 1, bytes: 200_000 });
  // A backup takes a snapshot. Without one, the replay of the log would fill the gap.
  await node.backup(join(root, "backup"));
  await node.close();
  // Copies of one node stand in for the members of a cluster.
  const endpoints: string[] = [];
  for (const name of ["young", "gap"]) {
    copy("whole", name);
    endpoints.push(`${(await startOwn(name)).node.server.address}`);
  }
  const revert = () =>
    runInProcess(["tables", "revert", "shop", cursor, "--endpoints", endpoints.join()]);
  expect(await revert()).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/young-archive.*gap-archive/),
  });
  const whole = await startOwn("whole");
  endpoints.push(`${whole.node.server.address}`);
  expect(await revert()).toMatchObject({ code: 0 });
  expect((await whole.list()).map(([key]) => key)).toEqual([1]);
});

test("a repeated delete is listed only in the row's history, and can be reverted", async () => {
  const first = await start();
  await first.write([0, {}]);
  const mistake = await first.write([0, null]);
  await first.write([0, null]);
  await first.node.close();
  async function findLast(...flags: string[]): Promise<string> {
    const { stdout } = await runInProcess([
      "tables",
      "changes",
      "--archive",
      join(root, "archive"),
      "--json",
      ...flags,
    ]);
    return JSON.parse(stdout.trim().split("\n").at(-1) ?? "").cursor;
  }
  expect(await findLast()).toBe(mistake);
  const repeat = await findLast("--table", "items", "--key", "0");
  const { node, list } = await start();
  await expect(node.revert("shop", mistake)).rejects.toThrow("items 0 (changed)");
  for (const cursor of [repeat, mistake]) await node.revert("shop", cursor);
  expect(await list()).toEqual([[0, {}]]);
});

test("the rows of a table that the release has dropped are conflicts", async () => {
  const first = await start();
  const cursor = await first.write([0, {}]);
  await first.node.close();
  const next = defineMachine({ state: {}, commands: {}, feed, dropped: ["items"] });
  const { node } = await start("data", { machines: { shop: next } });
  await expect(node.revert("shop", cursor)).rejects.toThrow("items 0 (undeclared)");
});

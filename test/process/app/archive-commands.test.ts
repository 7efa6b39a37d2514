/** `import`, `tables` and `archive verify` on the archives of real nodes. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { listBases } from "../../../src/app/archive/files/base-list.ts";
import { toBasePath } from "../../../src/app/archive/files/bases.ts";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { isLocked } from "../../../src/lib/disk/lock.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { DAY_MS } from "../../../src/lib/platform/format.ts";
import { appendFeed } from "../../support/disk/bare-archive.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { COMMAND } from "../../support/processes/server-process.ts";

const shop = defineMachine({
  state: { receipts: table<string, { number: bigint }>() },
  feed: { retentionBytes: 1024 * 1024 },
  commands: {
    sell({ receipts }, order: string, tx) {
      receipts.set(order, { number: tx.nextNumber("receipts", { first: 1n }) });
    },
    cleanUp({ receipts }) {
      for (const key of [...receipts.keys()]) receipts.delete(key);
    },
  },
});
const notes = defineMachine({
  state: { notes: table<[string, number], string>() },
  commands: { note: ({ notes }, note: string) => void notes.set(["acme", 1], note) },
});

let root = "";
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "archive-commands-"));
  const created = root;
  onTestFinished(() => rmSync(created, { recursive: true }));
});
const at = (name: string) => join(root, name);
const run = (...args: string[]) => runInProcess(args, { cwd: root });
const read = (...args: string[]) => run("tables", ...args, "--archive", "archive");
const restore = (...args: string[]) =>
  run("import", "--archive=archive", "--data-dir=new", ...args);
const verify = (...args: string[]) => run("archive", "verify", "archive", ...args);
const readBases = async () => (await listBases(nodeDisk, at("archive"))).bases;
const readOldestSerial = async () => (await readBases())[0]?.serial ?? 0;
const listSegments = () =>
  readdirSync(at("archive/shop"))
    .filter((name) => name.endsWith(".changes"))
    .map((name) => at(`archive/shop/${name}`));

async function listChanges(...args: string[]) {
  const { code, stdout, stderr } = await read("changes", "--json", ...args);
  expect(code, stderr).toBe(0);
  return stdout.split("\n").flatMap((line) => (line === "" ? [] : JSON.parse(line)));
}

async function listKinds(...args: string[]): Promise<string> {
  return (await listChanges(...args)).map(({ command, type }) => command ?? type).join(" ");
}

async function start(name = "data", options: Pick<NodeOptions, "archive"> = keep()) {
  const directory = at(name);
  const common = { directory, init: !existsSync(directory), logger: silentLogger };
  const node = await startNode({ ...common, machines: { shop, notes }, ...options });
  onTestFinished(() => node.close());
  if (options.archive !== undefined) await waitForBases(1);
  return { node, ...node.machines.shop, note: node.machines.notes.note };
}

/** A command that precedes a base is part of it, and is not listed. */
async function waitForBases(count: number): Promise<void> {
  await expect.poll(readBases, { timeout: 20_000 }).toSatisfy(({ length }) => length >= count);
}

function keep(keepDays = 7) {
  return { archive: { directory: at("archive"), keepDays } };
}

/** Returns the change that deleted the receipts 1 and 2. The numbers 3 and 4 follow it. */
async function recordIncident() {
  const { node, sell, cleanUp, note } = await start();
  await sell("a");
  await note("before");
  await sell("b");
  await cleanUp();
  await note("after");
  await sell("c");
  await sell("a");
  await node.close();
  const [mistake] = await listChanges("--command", "cleanUp");
  return mistake;
}

function compress(path: string): void {
  writeFileSync(`${path}.gz`, gzipSync(readFileSync(path)));
  rmSync(path);
}

test("a mistake is found, inspected and left out of a restore, which repeats no number", async () => {
  const { cursor, ...mistake } = await recordIncident();
  expect(mistake).toMatchObject({ machine: "shop", numbers: [], writes: 0, deletes: 2 });
  expect(await listKinds()).toBe("sell note sell cleanUp note sell sell");
  expect(await listKinds("--until", cursor)).toBe("sell note sell");
  expect(await listKinds("notes", "--since", cursor)).toBe("note");
  expect(await listKinds("--table", "notes", "--key", "acme,1", "notes")).toBe("base note note");
  const byTime = ["--since", mistake.time, "--until", mistake.time];
  expect(await listKinds(...byTime, "--command", "cleanUp")).toBe("cleanUp");
  expect(await listKinds("--until", "2001-01-01T00:00Z")).toBe("");
  expect(await listKinds("--since", "2999-01-01T00:00Z")).toBe("");
  const byKey = ["shop", "--table", "receipts", "--key", "a"];
  const version = (number: string) => [{ key: "a", row: { number: { $bigint: number } } }];
  const versions = [[], version("1"), [{ key: "a", deleted: true }], version("4")];
  expect((await listChanges(...byKey)).map(({ rows }) => rows)).toEqual(versions);
  const since = await listChanges(...byKey, "--since", cursor);
  expect(since.map(({ rows }) => rows)).toEqual(versions.slice(1));
  const { stdout } = await read("changes");
  expect(stdout).toContain(`${cursor}  shop  cleanUp  receipts: 0 written, 2 deleted\n`);
  expect(stdout).toContain("number 4 of receipts\n");

  expect((await read("get", "shop", "receipts", "b")).code).toBe(1);
  const before = await read("get", "shop", "receipts", "b", "--until", cursor);
  expect(before.stdout).toBe('{"key":"b","row":{"number":{"$bigint":"2"}}}\n');
  expect(before.stderr).not.toContain("no record");
  expect((await read("export", "notes", "notes", "--until", cursor)).stdout).toContain("before");
  expect(JSON.parse((await read("list", "--json")).stdout).tables).toMatchObject([
    { table: "notes", rows: 1 },
    { table: "receipts", rows: 2 },
  ]);

  const report = JSON.parse((await restore("--until", cursor, "--skip=0", "--json")).stdout);
  expect(report.unrecorded).toEqual([{ key: "receipts", from: "3", through: "4" }]);
  const { node, sell } = await start("new");
  await waitForBases(2);
  await sell("a");
  await node.close();
  const after = await listChanges(...byKey);
  expect(after.map(({ type }) => type).slice(4)).toEqual(["restore", "base", "command"]);
  expect(after.map(({ rows }) => rows).slice(5)).toEqual([version("1"), version("5")]);
  expect((await verify()).code).toBe(0);
});

test("a repeated filter matches any of its values", async () => {
  await recordIncident();
  expect(await listKinds("--command=cleanUp", "--command=note")).toBe("note cleanUp note");
  const tables = ["--table=notes", "--table=receipts"];
  expect(await listKinds(...tables)).toBe(await listKinds());
  expectUsageError(await read("changes", ...tables, "--key=a"), ["--key", "--table"]);
  const [last] = (await listChanges("--command=sell")).slice(-1);
  const keys = ["shop", "--table=receipts", "--key=b", "--key=c", "--since", last.cursor];
  expect((await listChanges(...keys)).map(({ rows }) => rows)).toMatchObject([
    [{ key: "b", deleted: true }],
    [{ key: "c" }],
  ]);
});

test("a filter with an unknown name lists the names that the archive has", async () => {
  await recordIncident();
  const explain = async (...filters: string[]) =>
    (await read("changes", "shop", ...filters)).stderr;
  expect(await explain("--table=sales", "--key=a")).toMatch(/"sales".*receipts/);
  expect(await explain("--command=cleanup")).toMatch(/"cleanup".*cleanUp, sell/);
  expect(await explain("--table=receipts", "--key=absent")).not.toContain("receipts");
});

test("the mistakes of a hurried user are refused, and create nothing", async () => {
  const { cursor } = await recordIncident();
  const foreign = `${cursor.slice(0, -1)}${cursor.endsWith("0") ? "1" : "0"}`;
  for (const until of ["", "2026-12-28T14:05:00", "yesterday", foreign]) {
    const named = [until === foreign ? foreign : "--until"];
    expectUsageError(await restore("--skip=0", "--until", until), named);
    expectUsageError(await read("list", "--until", until), named);
    expectUsageError(await read("changes", "--until", until), named);
  }
  expectUsageError(await restore(), ["--sequences", "--skip"]);
  expectUsageError(await run("import", "--data-dir=new"), ["--archive"]);
  expectUsageError(await run("import", "x", "--data-dir=new", "--until", cursor), ["--archive"]);
  expectUsageError(await run("tables", "list", "--until", cursor), ["--archive"]);
  expectUsageError(await read("list", "--data-dir=data"), ["--data-dir", "--archive"]);
  expectUsageError(await read("changes", "--key=a"), ["--table"]);
  expectUsageError(await read("changes", "shpo"), ["shpo", "shop"]);
  mkdirSync(at("empty"));
  for (const directory of ["", "missing", "archive/shop", "archive/_bases", "data", "empty", "."]) {
    for (const command of ["import --data-dir=new --skip=0", "tables list", "tables changes"]) {
      const { code, stdout } = await run(...command.split(" "), "--archive", directory);
      expect([code === 0, stdout], `${command} ${directory}`).toEqual([false, ""]);
    }
    expect((await run("archive", "verify", directory)).code, directory).not.toBe(0);
  }
  expect(existsSync(at("new"))).toBe(false);
});

test("a migration and a gap are listed, and a time in the gap is refused", async () => {
  await recordIncident();
  const next = defineMachine({
    version: 2,
    previous: shop,
    state: shop.state,
    feed: { retentionBytes: 1024 * 1024 },
    migrate({ receipts }) {
      receipts.set("a", { number: 99n });
    },
    commands: { drop: ({ receipts }, order: string) => void receipts.delete(order) },
  });
  const options = { directory: at("data"), logger: silentLogger, machines: { shop: next, notes } };
  const migrating = await startNode({ ...options, ...keep() });
  await migrating.machines.shop.drop("c");
  await migrating.close();
  const rows = await listChanges("shop", "--table", "receipts", "--key", "a");
  expect(rows.at(-1)).toMatchObject({
    type: "base",
    rows: [{ row: { number: { $bigint: "99" } } }],
  });
  // The migration is missing if it precedes the first flush after the start.
  expect(rows.at(-2).type).toMatch(/^(migration|gap)$/);
  const [first, second] = JSON.parse((await verify("--json")).stdout).ranges;
  const inGap = new Date(Date.parse(first.through) + 1).toISOString();
  expectUsageError(await restore("--skip=0", "--until", inGap), [inGap, first.from, second.from]);
});

test("verify fails for lag and for damage in any base, and only warns of a stray file", async () => {
  await recordIncident();
  const [segment = ""] = listSegments();
  writeFileSync(at("archive/shop/notes.txt"), "");
  const sound = await verify("--max-lag=1h");
  expect(sound).toMatchObject({ code: 0, stdout: expect.stringMatching(/warning: .*notes.txt/) });
  const later = vi.spyOn(Date, "now").mockReturnValue(Date.now() + DAY_MS);
  const late = [await verify(), await verify("--max-lag=1h"), await verify("--max-lag=3650d")];
  later.mockRestore();
  const lagging = { code: 1, stdout: expect.stringContaining("--max-lag") };
  expect(late).toMatchObject([lagging, lagging, { code: 0 }]);

  const serial = await readOldestSerial();
  for (const path of [segment, toBasePath(at("archive"), serial, "backup")]) {
    const bytes = readFileSync(path);
    writeFileSync(path, Buffer.from(bytes).fill(0xee, 100, 104));
    expect(await verify()).toMatchObject({ code: 1, stdout: expect.stringMatching(/the newest/) });
    writeFileSync(path, bytes);
  }
  compress(segment);
  expect((await restore("--skip=0")).code).toBe(1);
  // The node notices the loss, and takes a new base.
  const { node, sell } = await start();
  await sell("d");
  await node.close();
  const older = await verify();
  expect(older.code).toBe(1);
  expect(older.stdout).toMatch(/^can restore .*problem: .*an older base/s);
  const listed = await read("changes", "shop");
  expect(listed).toMatchObject({ code: 1, stdout: expect.stringContaining("(gap: changes 1 to") });
  rmSync(toBasePath(at("archive"), serial, "range"));
  expect((await verify()).code).toBe(0);
});

test("an archive that a node still writes is restored only as a drill", async () => {
  await recordIncident();
  const { node } = await start();
  await expect.poll(() => isLocked(at("archive/_bases")), { timeout: 20_000 }).toBe(true);
  const refused = await restore("--skip=0");
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining("--drill") });
  const options = { archive: at("archive"), directory: at("copy") };
  await expect(restoreBackup({ ...options, skip: 0 })).rejects.toMatchObject({
    code: "TSO_LOCKED",
  });
  await restoreBackup({ ...options, drill: true });
  await node.close();
  expect((await restore("--skip=0")).code).toBe(0);
});

test("an archive of node.archive is listed alone, and otherwise read with a backup", async () => {
  const { node, sell, note } = await start("data", {});
  await note("kept");
  await node.backup(at("backup"));
  const forged = "\u001b[2J\u009b\n\u202eb";
  for (const order of ["a", forged, "c", "d"]) {
    await sell(order);
    await appendFeed(node, "shop", { directory: at("archive") });
  }
  const [, { cursor }] = await listChanges();
  expect(await listKinds()).toBe("sell sell sell sell");
  const byKey = ["--table=receipts", "--key", forged];
  expect((await listChanges(...byKey))[0].rows[0].key).toBe(forged);
  expect((await read("changes", ...byKey)).stdout).toMatch(/^([ -~]+\n){2}$/);
  const listed = await read("list", "--backup=backup", "--until", cursor, "--json");
  expect(JSON.parse(listed.stdout).tables).toMatchObject([{ rows: 1 }, { rows: 1 }]);
  expect(await verify()).toMatchObject({ code: 1, stdout: expect.stringContaining("--backup") });
  expect((await verify("--backup=backup", "--max-lag=1h")).code).toBe(0);
  const early = await restore("backup", "--skip=0", "--until=2001-01-01T00:00Z");
  expectUsageError(early, ["2001-01-01"]);
  const { stdout } = await restore("backup", "--skip=0", "--until", cursor);
  expect(stdout).toContain('2 to 4 of "receipts"');

  const [, second = "", , last = ""] = listSegments();
  compress(last);
  expect((await verify("--backup=backup")).code).toBe(1);
  expect((await read("changes")).code).toBe(1);
  for (const path of [second, `${last}.gz`]) rmSync(path);
  expect(await listKinds()).toBe("sell gap sell");
  expect((await verify("--backup=backup")).code).toBe(1);
});

test("while a node writes, takes bases and prunes, nothing fails or is listed twice", async () => {
  const { node, sell } = await start("data", keep(300 / DAY_MS));
  await sell("first");
  let isSelling = true;
  const selling = (async () => {
    for (let order = 0; isSelling; order++) await sell(`order-${order % 100}`);
  })();
  try {
    const first = await readOldestSerial();
    while ((await readOldestSerial()) <= first) {
      const { code, stdout } = await verify();
      expect(code, stdout).toBe(0);
      const cursors = (await listChanges("shop")).map(({ cursor }) => cursor);
      expect(cursors).toEqual([...new Set(cursors)].sort());
    }
  } finally {
    isSelling = false;
    await selling;
  }
  await node.close();
  expect(await listKinds("shop")).not.toMatch(/gap|restore/);
});

test("a listing ends quietly when its reader closes the pipe", async () => {
  const { node, sell } = await start();
  await sell("first");
  for (let batch = 0; batch < 10; batch++) {
    await Promise.all(Array.from({ length: 500 }, () => sell("a")));
  }
  await node.close();
  const child = spawn(process.execPath, [COMMAND, "tables", "changes", "--archive", at("archive")]);
  child.stdout.once("data", () => child.stdout.destroy());
  const [[code], stderr] = await Promise.all([once(child, "exit"), text(child.stderr)]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
});

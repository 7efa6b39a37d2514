/** Archives on real files, and the mistakes that an operator can make with them. */
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { readStopped } from "../../../src/recovery/state/location.ts";
import { appendFeed } from "../../support/disk/bare-archive.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { runInProcess } from "../../support/in-process.ts";

const feed = { retentionBytes: 2_000 };
const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  feed,
  sharedSequences: ["invoices"],
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = invoices.get(order) ?? tx.nextNumber("invoices", { first: 1n });
      invoices.set(order, number);
      return number;
    },
  },
});

let root = "";
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "app-archive-"));
  const created = root;
  onTestFinished(() => rmSync(created, { recursive: true }));
});
const at = (...names: string[]) => join(root, ...names);
const segment = (index: number) =>
  at(
    "archive/ledger",
    readdirSync(at("archive/ledger")).filter((name) => name.endsWith(".changes"))[index] ?? "none",
  );

async function start(name: string, machine = ledger, oracle: NodeOptions["oracle"] = {}) {
  const directory = at(name);
  const node = await startNode({
    directory,
    machines: { ledger: machine },
    init: !existsSync(directory),
    logger: silentLogger,
    oracle,
  });
  onTestFinished(() => node.close());
  const { issue } = node.machines.ledger;
  /** Issues the orders, and then archives them in one segment. */
  const archive = async (...orders: string[]) => {
    await Promise.all(orders.map((order) => issue(order)));
    await appendFeed(node, "ledger", { directory: at("archive") });
  };
  return { node, issue, archive };
}

function restore(options: object = {}) {
  return restoreBackup({
    file: at("backup"),
    archive: at("archive"),
    directory: at("new"),
    skip: 0,
    ...options,
  });
}

async function expectRefusal(text: string, options?: object): Promise<void> {
  await expect(restore(options)).rejects.toMatchObject({
    code: "TSO_WRONG_FORMAT",
    message: expect.stringContaining(text),
  });
  expect(existsSync(at("new"))).toBe(false);
}

test("what node.archive of 0.11.0 wrote is restored, and is continued by the option", async () => {
  // The backup has the order a, and the data directory `old` and the archive have a to d.
  const fixture = new URL("../../fixtures/released/0.11.0/node-archive.tgz", import.meta.url);
  unpack(fileURLToPath(fixture), root);
  const readInvoices = async (name: string) => {
    const { node } = await start(name);
    return Object.fromEntries(await node.read(({ ledger }) => ledger.invoices.entries()));
  };
  const archived = { a: 1n, b: 2n, c: 3n, d: 4n };
  expect((await restore()).sequences).toEqual({ invoices: 5n });
  expect(await readInvoices("new")).toEqual(archived);
  const verified = await runInProcess([
    "archive",
    "verify",
    at("archive"),
    "--backup",
    at("backup"),
  ]);
  expect(verified.code, verified.stdout).toBe(0);

  await using upgraded = await startNode({
    directory: at("old"),
    machines: { ledger },
    logger: silentLogger,
    archive: { directory: at("archive") },
  });
  await upgraded.waitFor(() => upgraded.status().archive?.ranges.length === 1);
  await upgraded.machines.ledger.issue("e");
  await upgraded.close();
  for (const [name, file] of Object.entries({ fromBackup: at("backup"), fromBase: undefined })) {
    await restore({ file, directory: at(name) });
    expect(await readInvoices(name), name).toEqual({ ...archived, e: 5n });
  }
});

test("a restart keeps the reuse time of confirmations, and a restore drops it", async () => {
  const { node, archive } = await start("old", ledger, { reuseConfirmationMs: 100 });
  await expect.poll(() => node.server.serving.view.reuseMs).toBe(100);
  await archive("a");
  await node.backup(at("backup"));
  await archive("b");
  await node.close();

  await restore();
  for (const [name, reuseMs] of Object.entries({ old: 100, new: 0 })) {
    expect((await readStopped({ directory: at(name) })).tables.reuseMs).toBe(reuseMs);
    expect(await (await start(name)).issue("c")).toBe(3n);
  }
});

test("rows, numbers, timestamps and the archive itself continue after a restore", async () => {
  let aheadMs = 0;
  const { node, issue, archive } = await start("old", ledger, {
    clock: () => Date.now() + aheadMs,
  });
  await node.backup(at("backup"));
  aheadMs = 1_000_000;
  const before = await node.oracle.getTs();
  await issue("a");
  await archive("b");
  await node.close();
  await expect(restore({ skip: undefined })).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
  });
  expect((await restore()).report.join()).toContain("delete the new directory");

  const next = await start("new");
  expect(await next.node.oracle.getTs()).toBeGreaterThan(before);
  expect([await next.issue("b"), await next.issue("c")]).toEqual([2n, 3n]);
  await next.node.oracle.getSeq("invoices");
  await next.archive("d");
  const { stdout } = await runInProcess([
    "import",
    at("backup"),
    `--archive=${at("archive")}`,
    `--data-dir=${at("third")}`,
    "--skip=10",
  ]);
  expect(stdout).toContain('"invoices" from 6 to 16');
  expect(stdout).toContain('1 number of "invoices" from 1 to 5');
  expect(stdout).not.toContain("added or raised");
});

test("a torn tail is reported, and damage or a hole is refused unless the backup covers it", async () => {
  const { node, archive } = await start("old");
  await node.backup(at("backup"));
  for (const order of "ab") await archive(order);
  await node.backup(at("later"));
  for (const order of "cd") await archive(order);
  await expectRefusal("no files", { archive: at("archive/ledger") });
  writeFileSync(segment(1), readFileSync(segment(1)).fill(0xee, 100, 104));
  await expectRefusal("damaged");
  rmSync(segment(1));
  await expectRefusal("changes 2 to 2");
  truncateSync(segment(2), 100);
  const { sequences, report } = await restore({ file: at("later") });
  expect(sequences).toEqual({ invoices: 4n });
  expect(report.join()).toContain("record of 100 bytes");
});

test("an archive of another cluster, or with changes that a restore has lost, is refused", async () => {
  const { node, archive } = await start("old");
  await node.backup(at("backup"));
  await archive("a", "b");
  await restore({ archive: undefined, directory: at("fork") });
  for (const name of ["fork", "other"]) {
    const other = await start(name);
    await expect(other.archive("c")).rejects.toMatchObject({ code: "TSO_CURSOR_LOST" });
    await other.node.backup(at(`${name}.backup`));
    await expectRefusal("another history", { file: at(`${name}.backup`) });
  }
});

test("an archiver that is behind the retention fails, and a new archive needs a new backup", async () => {
  const { node, archive } = await start("old");
  await archive("first");
  await node.backup(at("backup"));
  await expect(archive(..."abcdefghijklmnopqrstuvwxyz")).rejects.toThrow("retentionBytes");
  await node.backup(at("later"));
  const { report } = await restore({ file: at("later"), directory: at("stale") });
  expect(report.join()).toContain("change 1, before the backup at change 27");
  rmSync(at("archive"), { recursive: true });
  await archive("last");
  await expectRefusal("changes 2 to");
  expect((await restore({ file: at("later") })).sequences).toEqual({ invoices: 29n });
});

test("an archive applies only to backups from after the feed was added and the last migration", async () => {
  const { state, commands } = ledger;
  const migrated = defineMachine({ state, commands, feed, version: 2, previous: ledger });
  for (const [name, machine] of Object.entries({
    plain: defineMachine({ state, commands }),
    backup: ledger,
    migrated,
  })) {
    const { node, issue, archive } = await start("old", machine);
    await node.backup(at(name));
    await (name === "plain" ? issue : archive)(name);
    await node.close();
  }
  await expectRefusal("no feed", { file: at("plain") });
  await expectRefusal("version 2");
  expect((await restore({ file: at("migrated") })).sequences).toEqual({ invoices: 4n });
});

test("a restored cluster continues the archive of the option, and a new cluster does not", async () => {
  const open = async (name: string, init: boolean) => {
    const archive = { directory: at("archive") };
    const options = { directory: at(name), machines: { ledger }, logger: silentLogger };
    const node = await startNode({ ...options, init, archive });
    onTestFinished(() => node.close());
    return node;
  };
  const old = await open("old", true);
  await old.machines.ledger.issue("kept");
  const cursor = await old.scan("ledger").then((scan) => scan.cursor);
  await old.machines.ledger.issue("mistake");
  let until = "";
  for await (const change of old.changes("ledger", { after: cursor })) {
    until = change.cursor;
    break;
  }
  await old.close();

  await expect(open("empty", true)).rejects.toMatchObject({
    code: "TSO_INVALID_OPTION",
    message: expect.stringContaining(at("archive")),
  });
  const unarchived = await start("other");
  await unarchived.issue("elsewhere");
  await unarchived.node.close();
  const other = await open("other", false);
  await expect
    .poll(() => other.status().problems.join(), { timeout: 20_000 })
    .toContain("another cluster");
  await other.close();

  await expect(restore({ file: undefined, until: undefined })).rejects.toThrow(
    "until is undefined",
  );
  expect((await restore({ file: undefined, until })).sequences).toEqual({ invoices: 3n });
  const restored = await open("new", false);
  expect(await restored.machines.ledger.issue("later")).toBe(3n);
  await restored.close();

  await restore({ file: undefined, directory: at("third") });
  const { node } = await start("third");
  expect(await node.read(({ ledger }) => ledger.invoices.keys())).toEqual(["kept", "later"]);
});

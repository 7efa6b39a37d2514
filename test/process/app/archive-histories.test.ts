/** Archives with several histories, and copies of them, through the command and on real files. */
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { defineMachine, restoreBackup, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { isEmpty } from "../../support/first-start.ts";
import { runInProcess } from "../../support/in-process.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { readScreen } from "../../support/restore-report.ts";

const shop = defineMachine({
  state: { orders: table<string, bigint>() },
  commands: {
    buy({ orders }, id: string, tx) {
      orders.set(id, tx.nextNumber("receipts", { first: 1n }));
    },
  },
});

const processes = new Processes();
let cwd = "";
beforeEach(() => {
  cwd = processes.directory();
});
afterEach(() => processes.end());

const at = (name: string) => join(cwd, name);
const locate = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const run = (line: string) => runInProcess(line.split(" "), { cwd });
const start = (data: string) =>
  startNode({
    directory: at(data),
    archive: { directory: at("archive") },
    machines: { shop },
    init: isEmpty(at(data)),
    logger: silentLogger,
  });

/** Runs a node until it has archived these orders, each at a later time than the last. */
async function buy(data: string, ...ids: readonly string[]): Promise<void> {
  await using node = await start(data);
  await node.waitFor(() => node.status().archive?.ranges[0]);
  for (const id of ids) {
    await node.machines.shop.buy(id);
    await waitForArchive(node);
  }
  expect(node.status().problems).toEqual([]);
}

async function waitForArchive(node: Awaited<ReturnType<typeof start>>): Promise<void> {
  const sinceMs = Date.now();
  await node.waitFor(() => Date.now() - Number(node.status().archive?.lagMs) > sinceMs);
}

async function listOrders(source: string): Promise<string> {
  const { stdout } = await run(`tables export shop orders ${source}`);
  return stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line).key)
    .join("");
}

async function createStaleCopy(): Promise<void> {
  await buy("data", "a");
  cpSync(at("archive"), at("stale"), { recursive: true });
  await buy("data", "b", "c");
}

test("import shows how far each archive reaches, and restores the freshest in any order", async () => {
  await createStaleCopy();
  const command = "import --archive archive --archive stale --data-dir one --skip 0 --json";
  const lines = JSON.parse((await run(command)).stdout).archive.join("\n");
  expect(lines).toMatch(/archive archive .* at change 3\n.*stale .* at change 1\n/);
  expect(lines).toMatch(/last applied command: buy of machine shop, 0+3-/);
  await restoreBackup({ archive: [at("stale"), at("archive")], directory: at("two"), skip: 0 });
  expect([await listOrders("--data-dir one"), await listOrders("--data-dir two")]).toEqual([
    "abc",
    "abc",
  ]);
  expect(await run("tables changes --archive archive --archive stale")).toMatchObject({ code: 2 });
});

test("import refuses the archives of two deployments, and an empty mount point", async () => {
  await buy("other", "x");
  renameSync(at("archive"), at("foreign"));
  await buy("data", "a");
  mkdirSync(at("empty"));
  const restoreWith = (name: string) =>
    run(`import --archive archive --archive ${name} --data-dir new --skip 0`);
  expect((await restoreWith("foreign")).stderr).toContain("different clusters");
  expect((await restoreWith("empty")).stderr).toContain("empty has no base backup");
  expect(readdirSync(cwd)).not.toContain("new");
});

test("the commands agree with a restore about the changes that no range file lists", async () => {
  await createStaleCopy();
  cpSync(at("archive/shop"), at("stale/shop"), { recursive: true });
  const { stdout: listed } = await run("tables changes --archive stale");
  const cursors = listed.match(/\d{15}-\w{8}/g) ?? [];
  expect(cursors).toHaveLength(3);
  expect(await listOrders("--archive stale")).toBe("abc");
  expect(await listOrders(`--archive stale --until ${cursors[2]}`)).toBe("ab");
  expect((await run("archive verify stale")).stdout).toMatch(/^can restore .*\nok\n$/);
  await run("import --archive stale --data-dir new --skip 0");
  expect(await listOrders("--data-dir new")).toBe("abc");

  const segment = at(`stale/shop/${readdirSync(at("stale/shop")).sort().at(-1)}`);
  writeFileSync(segment, readFileSync(segment).fill(7, 0, 9));
  const warning = "warning: changes 2 to 3 of machine shop are in the archive";
  expect((await run("archive verify stale")).stdout).toContain(warning);
  expect((await run("tables changes --archive stale")).stderr).toContain(warning);
  expect(readScreen(await run("import --archive stale --data-dir cut --skip 0"))).toContain(
    warning,
  );
});

test("a restore that has overlooked commands stops until the command in its problem is run", async () => {
  await createStaleCopy();
  await run("import --archive stale --data-dir new --skip 10");
  await using node = await start("new");
  await expect(node.machines.shop.buy("d")).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  const problem = await node.waitFor(() => node.status().problems[0]);
  expect(await run(/`tsoracle (.*)`/.exec(problem)?.[1] ?? "")).toMatchObject({ code: 0 });
  await node.waitFor(() => node.status().archive?.ranges[0]);
  await node.machines.shop.buy("d");
  expect(node.status().problems).toEqual([]);
});

test("a member keeps the commands that a restore has overlooked, until the archive is assigned", async () => {
  await createStaleCopy();
  await run("import --archive stale --data-dir new --skip 10");
  renameSync(at("archive"), at("late"));
  await buy("new", "x");
  rmSync(at("archive"), { recursive: true });
  renameSync(at("late"), at("archive"));
  await using node = await start("new");
  const problem = await node.waitFor(() => node.status().archive?.problem);
  expect(problem).toContain('2 commands of machine shop (with the numbers 2 to 3 of "receipts")');
  await node.machines.shop.buy("d");
  expect(await listOrders("--archive archive")).toBe("abc");

  expect(await run("archive assign archive production")).toMatchObject({ code: 2 });
  expect(await run(/`tsoracle (.*)`/.exec(problem)?.[1] ?? "")).toMatchObject({ code: 0 });
  await node.waitFor(() => node.status().archive?.ranges[0]);
  expect(node.status().problems).toEqual([]);
  expect(await listOrders("--archive archive")).toBe("adx");
  expect((await run(`archive assign archive ${"0".repeat(32)}`)).stderr).toContain("TSO_LOCKED");
});

test("a second restore reports the commands that the first one has overlooked", async () => {
  await createStaleCopy();
  renameSync(at("archive"), at("overlooked"));
  renameSync(at("stale"), at("archive"));
  await run("import --archive archive --data-dir one --skip 10");
  await buy("one", "d");
  const stdout = readScreen(
    await run("import --archive overlooked --archive archive --data-dir two --skip 0"),
  );
  expect(stdout).toMatch(/warning: the archive overlooked has 2 commands .* numbers 2 to 3/);
  expect(await listOrders("--data-dir two")).toBe("ad");
});

test("a restore to a command's own time says that it includes the command", async () => {
  await buy("data", "a", "b");
  const { stdout: listed } = await run("tables changes --archive archive --json");
  const [first, second] = listed
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  const stdout = readScreen(
    await run(`import --archive archive --until ${first.time} --data-dir new --skip 0`),
  );
  expect(stdout).toMatch(new RegExp(`warning: buy ran exactly .*${first.cursor}`));
  expect(stdout).toContain(`first omitted command: buy of machine shop, ${second.cursor}`);
});

test("a backup that a slow clock has dated does not restore a time before its commands", async () => {
  await buy("data", "a");
  const until = new Date();
  await using node = await start("data");
  await node.machines.shop.buy("b");
  const slowClock = vi.spyOn(Date, "now").mockReturnValue(Date.now() - 86_400_000);
  onTestFinished(() => slowClock.mockRestore());
  await node.machines.shop.buy("c");
  await node.backup(at("file"));
  slowClock.mockRestore();
  await node.machines.shop.buy("d");
  await waitForArchive(node);
  await node.close();
  await expect(
    restoreBackup({
      file: at("file"),
      archive: at("archive"),
      until,
      directory: at("new"),
      skip: 0,
    }),
  ).rejects.toThrow(`cannot restore ${until.toISOString()}`);
});

test.each([
  ["a correct", 0],
  ["a slow", 3_600_000],
])(
  "the copy of an archive that was replaced under %s clock restores the newest data",
  async (_, slowMs) => {
    const upload = () => cpSync(at("archive"), at("bucket"), { recursive: true, force: false });
    await buy("data", "a");
    upload();
    rmSync(at("archive"), { recursive: true });
    rmSync(at("data/ARCHIVE"));
    const { now } = Date;
    const clock = vi.spyOn(Date, "now").mockImplementation(() => now() - slowMs);
    await buy("data", "b").finally(() => clock.mockRestore());
    upload();
    expect(await listOrders("--archive bucket")).toBe("ab");
    expect(await run("archive verify bucket --max-lag 3650d")).toMatchObject({ code: 0 });
  },
);

test("archives of one cluster that have diverged need a choice, which repeats no number", async () => {
  await buy("data", "a");
  for (const name of ["data", "archive"]) cpSync(at(name), at(`old-${name}`), { recursive: true });
  await buy("data", "b", "c");
  renameSync(at("archive"), at("first"));
  renameSync(at("old-archive"), at("archive"));
  await buy("old-data", "x");
  const options = { archive: [at("first"), at("archive")], directory: at("new"), skip: 0 };
  await expect(restoreBackup(options)).rejects.toThrow("have diverged");
  const { ranges } = JSON.parse((await run("archive verify archive --json")).stdout);
  const { sequences } = await restoreBackup({ ...options, until: ranges[0].through });
  expect([await listOrders("--data-dir new"), sequences]).toEqual(["ax", { receipts: 4n }]);
});

test("a short copy is refused, and restores through the last whole record on request", async () => {
  await buy("data", "a", "b", "c");
  const segment = at(`archive/shop/${readdirSync(at("archive/shop")).sort().at(-1)}`);
  truncateSync(segment, statSync(segment).size - 500);
  expect(await run("archive verify archive --newest")).toMatchObject({ code: 1 });
  const command = "import --archive archive --data-dir new --skip 5";
  const [, until] = /--until\) to (\S+Z)/.exec((await run(command)).stderr) ?? [];
  expect(readScreen(await run(`${command} --until ${until}`))).toContain(
    "changes 3 to 3 of machine shop",
  );
  expect(await listOrders("--data-dir new")).toBe("ab");
});

test("the refusal of a copy without any change says that its time is inexact", async () => {
  await buy("data", "a");
  for (const name of readdirSync(at("archive/shop"))) truncateSync(at(`archive/shop/${name}`), 0);
  const { stderr } = await run("import --archive archive --data-dir new --skip 5");
  expect(stderr).toMatch(/--until\) to \S+Z\. Commands from just before/);
});

test("a vanished archive is reported, also after a restart, until its marker is deleted", async () => {
  await buy("data", "a");
  renameSync(at("archive"), at("volume"));
  for (const id of ["b", "c"]) {
    await using node = await start("data");
    await node.machines.shop.buy(id);
    expect(await node.waitFor(() => node.status().archive?.problem)).toContain("has vanished");
  }
  expect(await run("archive verify archive")).toMatchObject({ code: 1 });
  rmSync(at("archive/_bases/VANISHED"));
  await buy("data", "d");
  expect(await run("archive verify archive")).toMatchObject({ code: 0 });
  expect(await listOrders("--archive archive")).toBe("abcd");
});

test("an archive that release 0.3.0 continued after a restore is restored and continued", async () => {
  unpack(locate("test/fixtures/released/0.3.0/restored-archive.tgz"), cwd);
  expect(await listOrders("--archive archive")).toBe("ab");
  {
    await using old = await start("old");
    expect(await old.waitFor(() => old.status().archive?.problem)).toContain("was continued by");
  }
  await buy("data", "c");
  await run("import --archive archive --data-dir new --skip 0");
  await buy("new", "d");
  expect(await listOrders("--archive archive")).toBe("abcd");
  expect((await run("tables get shop orders d --archive archive")).stdout).toContain('"6"');
});

test("a command that release 0.3.0 archived is reverted by its cursor, once", async () => {
  unpack(locate("test/fixtures/released/0.3.0/restored-archive.tgz"), cwd);
  const listed = await run("tables changes --archive archive --command buy --table orders --key a");
  const [cursor = ""] = /\d{15}-\w{8}/.exec(listed.stdout) ?? [];
  await using node = await start("data");
  for (const restored of [1, 0]) {
    expect(await node.revert("shop", cursor, { acceptGaps: true })).toMatchObject({ restored });
  }
  await node.close();
  expect(await listOrders("--archive archive")).toBe("b");
});

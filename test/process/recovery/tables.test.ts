/** `tsoracle tables` on a running node, a backup and a stopped node. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { defineMachine, type NodeOptions, startNode, table } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import type { StateMachine } from "../../../src/log.ts";
import { ACCESS, tokenOf, USERS } from "../../support/access.ts";
import { unpack } from "../../support/disk/unpack.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { COMMAND } from "../../support/processes/server-process.ts";

const shop = defineMachine({
  state: {
    orders: table<[string, bigint], { text: string }>().indexed({ byText: ["text"] }),
    empty: table<string, number>(),
  },
  feed: { retentionBytes: 4 * 1024 * 1024 },
  commands: {
    add({ orders }, text: string, tx) {
      orders.set(["acme", tx.nextNumber("orders", { first: 1n })], { text });
    },
    remove: ({ orders }, number: bigint) => void orders.delete(["acme", number]),
  },
});

const ignore = (): void => undefined;
const notes: StateMachine = {
  apply: () => new Uint8Array(),
  capture: () => ({ chunks: () => [Uint8Array.of(7)], release: ignore }),
  stage: () => ({
    write: ignore,
    finish: () => ({ install: ignore, discard: ignore }),
    discard: ignore,
  }),
};

const run = (...args: string[]) => runInProcess(["tables", ...args]);
const locate = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const lineOf = (number: number, text: string): string =>
  `{"key":["acme",{"$bigint":"${number}"}],"row":{"text":"${text}"}}\n`;

function createRoot(): (name: string) => string {
  const root = mkdtempSync(join(tmpdir(), "tables-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return (name) => join(root, name);
}

async function start(options: Pick<NodeOptions, "access"> = {}) {
  const path = createRoot();
  const listen = `127.0.0.1:${await reservePorts(1)}`;
  const node = await startNode({
    ...options,
    directory: path("data"),
    init: true,
    logger: silentLogger,
    machines: { shop, notes: { ...notes } },
    oracle: { listen },
  });
  onTestFinished(() => node.close());
  for (const text of ["Zoë", "=1+1"]) await node.machines.shop.add(text);
  await node.machines.notes.propose(Uint8Array.of(7));
  return { node, path, listen };
}

test.each(["--endpoints", "--backup", "--data-dir"])("%s yields the rows", async (flag) => {
  const { node, path, listen } = await start();
  await node.backup(path("backup"));
  if (flag !== "--endpoints") await node.close();
  const source = flag === "--endpoints" ? listen : path(flag === "--backup" ? "backup" : "data");
  const read = (...args: string[]) => run(...args, flag, source);
  expect(JSON.parse((await read("list", "--json")).stdout).tables).toEqual([
    { machine: "shop", table: "orders", rows: 2, bytes: 22 },
  ]);
  expect((await read("get", "shop", "orders", "acme", "1")).stdout).toBe(lineOf(1, "Zoë"));
  expect((await read("export", "shop", "orders")).stdout).toBe(
    lineOf(1, "Zoë") + lineOf(2, "=1+1"),
  );
  const file = path("orders.csv");
  expect(await read("export", "shop", "orders", file)).toMatchObject({ code: 0 });
  expectUsageError(await read("export", "shop", "orders", file, "--format", "jsonl"), [file]);
  expect(readFileSync(file, "utf8")).toBe(
    `\ufeff"key.1","key.2","text"\r\n"acme",1,"Zoë"\r\n"acme",2,"'=1+1"\r\n`,
  );

  expectUsageError(await read("export", "shpo", "orders", path("out")), ["shpo", "shop"]);
  expectUsageError(await read("export", "notes", "orders", path("out")), ["hand-written"]);
  for (const name of ["order", "empty", "#changes"]) {
    expectUsageError(await read("export", "shop", name, path("out")), [name, "orders"]);
  }
  expect(await read("get", "shop", "orders", "acme,3")).toMatchObject({ code: 1, stdout: "" });
  expect(readdirSync(path("")).sort()).toEqual(["backup", "data", "orders.csv"]);
});

test("a directory includes the log after its snapshot", async () => {
  const { node, path } = await start();
  await node.backup(path("backup"));
  await node.machines.shop.add("later");
  await node.machines.shop.remove(2n);
  await node.machines.notes.propose(Uint8Array.of(7));
  await node.close();
  const source = ["--data-dir", path("data")];
  expect((await run("export", "shop", "orders", ...source)).stdout).toBe(
    lineOf(1, "Zoë") + lineOf(3, "later"),
  );
  expect((await run("list", ...source)).stdout).toMatch(/^shop +orders +2 /m);
});

test("only an administrator can read a running node", async () => {
  const { listen } = await start({ access: ACCESS });
  const args = ["tables", "get", "shop", "orders", "acme,1", "--endpoints", listen];
  const refused = (code: string) => ({
    code: 3,
    stdout: "",
    stderr: expect.stringContaining(code),
  });
  expect(await runInProcess(args)).toMatchObject(refused("TSO_UNAUTHENTICATED"));
  for (const user of USERS) {
    expect(await runInProcess(args, { env: { TSORACLE_TOKEN: tokenOf(user) } })).toMatchObject(
      user === "operator" ? { code: 0, stdout: lineOf(1, "Zoë") } : refused("TSO_DENIED"),
    );
  }
});

test("the third 0.1.0 needs --machines for its log, but not for its backup", async () => {
  const path = createRoot();
  unpack(locate("fixtures/released/application-110/application.tar.gz"), path(""));
  const get = (...source: string[]) => run("get", "ledger", "invoices", "c", ...source);
  const directory = ["--data-dir", path("application")];
  expectUsageError(await get(...directory), ["--machines"]);
  for (const source of [
    [...directory, "--machines", locate("support/ledger-machines.ts")],
    ["--backup", locate("fixtures/released/application-110/application.backup")],
  ]) {
    expect((await get(...source)).stdout).toBe('{"key":"c","row":{"$bigint":"3"}}\n');
  }
});

test("a migration in a log of inputs is not skipped", async () => {
  const path = createRoot();
  unpack(locate("fixtures/released/inputs-1/migrated.tar.gz"), path(""));
  expectUsageError(await run("list", "--data-dir", path("migrated")), ["migration", "--machines"]);
});

test("an unusable source is refused without any output", async () => {
  const { node, path, listen } = await start();
  const file = path("backup");
  const directory = path("data");
  await node.backup(file);
  writeFileSync(file, readFileSync(file).subarray(0, -1));
  for (const [code, named, ...source] of [
    [1, "TSO_WRONG_FORMAT", "--backup", file],
    [1, "TSO_LOCKED", "--data-dir", directory],
    [2, "--data-dir", "--backup", directory],
    [2, "only an oracle", "--backup", locate("fixtures/released/oracle-1/oracle.export")],
    [2, "--backup", "--backup", file, "--state-dir", directory],
    [2, "--endpoints", "--backup", file, "--endpoints", listen],
    [2, "--with-undecided", "--with-undecided", "--endpoints", listen],
  ] as const) {
    expect(await run("list", ...source)).toMatchObject({
      code,
      stdout: "",
      stderr: expect.stringContaining(named),
    });
  }
});

test("an export can be redirected, and ends quietly if its reader closes the pipe", async () => {
  const { node, path } = await start();
  await Promise.all(Array.from({ length: 500 }, () => node.machines.shop.add("x".repeat(1_000))));
  await node.backup(path("backup"));
  await node.close();
  const script = 'set -eo pipefail; "$@" <backup | head -n 1; "$@" <backup >all';
  const command = [process.execPath, COMMAND, "tables", "export", "shop", "orders", "--backup=-"];
  expect(
    spawnSync("bash", ["-c", script, "bash", ...command], { cwd: path(""), encoding: "utf8" }),
  ).toMatchObject({ status: 0, stdout: lineOf(1, "Zoë"), stderr: "" });
  expect(readFileSync(path("all"), "utf8").match(/\n/g)).toHaveLength(502);
});

/** Control codes in users' text reach no terminal, and forge no line or column. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "csv-parse/sync";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { defineMachine, startNode, table } from "../../../src/app/index.ts";
import { standardErrorLogger } from "../../../src/app/node/options.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { warnOnce } from "../../../src/lib/platform/warnings/warn-once.ts";
import { createToken } from "../../../src/server/access/rules.ts";
import { runInProcess } from "../../support/in-process.ts";
import { COMMAND, logLines, Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const TEXT = "Acme\u001b[31m\u009b\u007f\u202e\r\tcolumn\nforged";

/** Expects the text to be shown, but only in an escaped form. */
function expectEscaped(output: string, what = ""): void {
  expect.soft(output, what).toContain("Acme");
  expect.soft(output, what).not.toMatch(/[^\P{Cc}\n\t]|\u202e|\tcolumn|^\s*forged/mu);
}

const shop = defineMachine({
  state: { orders: table<string, string>() },
  feed: { retentionBytes: 100_000 },
  commands: {
    buy({ orders }, name: string) {
      orders.set(name, name);
      return name;
    },
    cancel(_tables, name: string, tx) {
      throw tx.refuse(`${name} has no order`);
    },
  },
});

async function startShop() {
  const cwd = processes.directory();
  const { token, hash } = createToken();
  const node = await startNode({
    directory: join(cwd, TEXT),
    init: true,
    machines: { shop },
    expose: { shop: ["buy", "cancel"] },
    archive: { directory: join(cwd, `${TEXT}.archive`) },
    oracle: { listen: "127.0.0.1:0" },
    logger: silentLogger,
    access: { operator: { tokens: [hash], admin: true, take: [""], call: { shop: true } } },
  });
  onTestFinished(() => node.close());
  await node.waitFor(() => node.status().archive?.ranges[0]);
  await node.machines.shop.buy(TEXT);
  const env = { TSORACLE_ENDPOINTS: `${node.server.address}`, TSORACLE_TOKEN: token };
  const run = (line: string) => {
    const args = line.split(" ").map((word) => (word === "JSON" ? JSON.stringify(TEXT) : word));
    return runInProcess(
      args.map((word) => word.replace("TEXT", TEXT)),
      { cwd, env },
    );
  };
  const expectAllEscaped = async (lines: readonly string[]): Promise<void> => {
    for (const line of lines.flatMap((each) => [each, `${each} --json`])) {
      const { stdout, stderr } = await run(line);
      expectEscaped(stdout + stderr, line);
    }
  };
  return { node, cwd, env, run, expectAllEscaped };
}

test("every command escapes keys, claims, holders, rows, refusals, addresses and paths", async () => {
  const { node, cwd, run, expectAllEscaped } = await startShop();
  expect(await run("seq init TEXT --first 5")).toMatchObject({ code: 0 });
  expect(await run("seq next TEXT --claim TEXT")).toMatchObject({ code: 0 });
  const { cursor } = await node.scan("shop");
  await expectAllEscaped([
    "seq list",
    "seq claims TEXT",
    "seq init --from TEXT.missing",
    "seq next --count TEXT key",
    "call shop buy JSON",
    "call shop cancel JSON",
    "call TEXT buy",
    "tables get shop orders TEXT",
    "tables get shop TEXT key",
    "tables changes --archive TEXT.archive --table orders --key TEXT",
    "tables export shop orders TEXT.jsonl",
    `tables revert TEXT ${cursor}`,
    "backup TEXT.backup",
    "token create --out TEXT/missing/token",
    "snapshot inspect TEXT.missing",
    "archive verify TEXT",
    "admin add-learner TEXT:1",
    "status --endpoints TEXT:1",
    "TEXT",
    "ts --TEXT",
  ]);
  await node.close();
  writeFileSync(join(cwd, "users.json"), JSON.stringify({ [TEXT]: { admin: true } }));
  const { stderr } = await run("serve file --access users.json --state-dir unused");
  expect(stderr).toMatch(/^error: .* access rules, user [ -~]+\n$/);
  await expectAllEscaped([
    "doctor --data-dir TEXT",
    "seq list --data-dir TEXT",
    "import TEXT.backup --data-dir TEXT.copy",
    "recover --data-dir TEXT.missing",
  ]);
  expectEscaped((await run("init --state-dir TEXT.new")).stdout);
});

test("a lease's holder stays in its column", async () => {
  const { address } = await processes.serve(processes.directory());
  const run = (...args: string[]) => runInProcess(["lease", ...args, "--endpoints", address]);
  expect(await run("acquire", TEXT, "--ttl", "30s")).toMatchObject({ code: 0 });
  const { stdout } = await run("list");
  expectEscaped(stdout);
  expect(JSON.parse(stdout.split("\t")[1] ?? "")).toBe(TEXT);
});

test("an exception is escaped in the status", async () => {
  const { node, run } = await startShop();
  node.consume("shop", "email", () => Promise.reject(new Error(TEXT)), { from: "start" });
  await vi.waitFor(async () => expect((await run("status")).stdout).toContain("Acme"), 30_000);
  expectEscaped((await run("status")).stdout);
  expectEscaped((await run("status --json")).stdout);
});

test("the default logger of an application escapes its message and fields", () => {
  const write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  standardErrorLogger.warn({ event: "test", error: TEXT, key: TEXT }, TEXT);
  expectEscaped(write.mock.calls.map(([text]) => text).join(""));
});

test("programs read exact values", async () => {
  const { cwd, run } = await startShop();
  await run("seq init TEXT --first 5");
  expect(JSON.parse((await run("seq list --json")).stdout).sequences[0].key).toBe(TEXT);
  expect(JSON.parse((await run("call shop buy JSON")).stdout)).toBe(TEXT);
  expect(JSON.parse((await run("tables get shop orders TEXT")).stdout).row).toBe(TEXT);
  const { stdout } = await run("tables export shop orders - --format plain-csv");
  expect(parse(stdout, { columns: true })).toEqual([{ key: TEXT, row: TEXT }]);

  writeFileSync(join(cwd, "list"), (await run("seq list")).stdout);
  const other = `--endpoints ${(await processes.serve(processes.directory())).address}`;
  expect(await run(`seq init --from list --values next ${other}`)).toMatchObject({ code: 0 });
  expect((await run(`seq peek TEXT ${other}`)).stdout).toBe("5\n");
});

test.skipIf(process.platform !== "linux")("an export to a terminal is escaped", async () => {
  const { env } = await startShop();
  const line = `"$NODE" "$COMMAND" tables export shop orders - --format plain-csv`;
  const { stdout } = await processes.run(["-qec", line, "/dev/null"], {
    program: "script",
    env: { ...env, NODE: process.execPath, COMMAND },
  });
  expectEscaped(stdout.replaceAll("\r\n", "\n"));
});

test("the server's log is escaped, and keeps its values", async () => {
  const server = await processes.serve(processes.directory(), ["--log", `info,${TEXT}=debug`]);
  const { stderr } = await server.stop();
  expectEscaped(stderr);
  expect(logLines(stderr)[0]).toMatchObject({ ignored: [`${TEXT}=debug`] });
});

test.each([
  ["throw error", 1],
  ["Promise.reject(error)", 1],
  ["process.on('uncaughtException', (e) => process.exit(e === error ? 7 : 8)); throw error", 7],
])("an uncaught error is escaped, unless the application handles it: %s", async (how, code) => {
  const cwd = processes.directory();
  writeFileSync(
    join(cwd, "app.mjs"),
    `const text = ${JSON.stringify(TEXT)};
    const error = new Error(text, { cause: new Error(text) });
    await new Promise(() => setImmediate(() => { ${how} }));`,
  );
  const ended = await processes.run(["serve", "paxos", "--app", "app.mjs", "--data-dir", "data"], {
    cwd,
  });
  expect(ended.code, ended.stderr).toBe(code);
  if (code !== 1) return;
  expectEscaped(ended.stderr);
  expect(ended.stderr).toMatch(/^ +at .*app\.mjs/m);
});

test("a process warning is escaped", async () => {
  const warned = once(process, "warning");
  warnOnce("TSO_DATE_SUBCLASS", TEXT);
  expectEscaped((await warned)[0].message);
});

/** Reverts and corrections through the command line, with users. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "csv-parse/sync";
import { expect, onTestFinished, test } from "vitest";
import { type NodeOptions, startNode } from "../../../src/app/index.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { createToken } from "../../../src/server/access/rules.ts";
import { bank } from "../../support/bank.ts";
import { runInProcess } from "../../support/in-process.ts";
import { Processes } from "../../support/processes/server-process.ts";

const TOKENS = { alice: createToken(), web: createToken() };
const X = { table: "accounts", key: "x", expected: 90, row: 100 };
const Y = { table: "accounts", key: "ÿ", create: true, row: 1 };

async function start(options: Partial<Omit<NodeOptions, "machines">> = {}) {
  const processes = new Processes();
  onTestFinished(() => processes.end());
  const cwd = processes.directory();
  const node = await startNode({
    directory: join(cwd, "data"),
    init: true,
    machines: { bank },
    expose: { bank: ["set"] },
    archive: { directory: join(cwd, "archive") },
    oracle: { listen: "127.0.0.1:0" },
    access: {
      alice: { tokens: [TOKENS.alice.hash], admin: true },
      web: { tokens: [TOKENS.web.hash], call: { bank: true } },
    },
    allowRemoteCorrections: true,
    logger: silentLogger,
    ...options,
  });
  onTestFinished(() => node.close());
  await node.waitFor(() => node.status().archive?.ranges[0]);
  const run = (user: keyof typeof TOKENS, command: string, ...rest: string[]) => {
    const env = {
      TSORACLE_ENDPOINTS: `${node.server.address}`,
      TSORACLE_TOKEN: TOKENS[user].token,
    };
    return runInProcess([...command.split(" "), ...rest], { cwd, env });
  };
  const save = (contents: string | Uint8Array) => writeFileSync(join(cwd, "fix.json"), contents);
  save(JSON.stringify([X]));
  expect(await run("web", 'call bank set {"x":90}')).toMatchObject({ code: 0 });
  const findCursor = async () => (await node.scan("bank")).cursor;
  return { node, run, save, findCursor };
}

test("a user without admin can neither revert nor correct", async () => {
  const { run, findCursor } = await start();
  const cursor = await findCursor();
  for (const command of [`tables revert bank ${cursor}`, "tables correct bank fix.json"]) {
    expect(await run("web", command)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("web"),
    });
  }
  for (const name of ["#correct", "#revert"]) {
    expect((await run("web", `call bank ${name} {}`)).code).not.toBe(0);
  }
  expect(await findCursor()).toBe(cursor);
});

test("remote corrections are off by default, and need access rules beyond loopback", async () => {
  const { run } = await start({ allowRemoteCorrections: undefined });
  expect(await run("alice", "tables correct bank fix.json")).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/nothing was corrected.*--allow-remote-corrections/),
  });
  await expect(start({ access: undefined, oracle: { listen: "0.0.0.0:0" } })).rejects.toThrow(
    "could overwrite any row",
  );
  await expect(start({ allowRemoteCorrections: "false" as never })).rejects.toThrow("a boolean");
});

test("a file is read as editors and shells save it, or is refused with the cause", async () => {
  const { run, save } = await start();
  const lines = `\ufeff${JSON.stringify(X)}\r\n\r\n${JSON.stringify(Y)}\r\n`;
  for (const contents of [JSON.stringify([X, Y], null, 2), lines, Buffer.from(lines, "utf16le")]) {
    save(contents);
    expect((await run("alice", "tables correct bank fix.json --dry-run")).stdout).toBe(
      'accounts "x"\n- 90\n+ 100\naccounts "ÿ"\n- (no row)\n+ 1\nwould correct 2 rows\n',
    );
  }
  for (const [contents, cause] of [
    ["", "is empty"],
    [Buffer.from(JSON.stringify(Y), "latin1"), "not valid UTF-8"],
    [`${JSON.stringify(X)}\n{"row":9007199254740993}`, "line 2 of fix.json"],
    ["{}\n{}\n{},\n{}", "line 3 of fix.json"],
    ["{}\n{}\n\n}\n{}", "line 4 of fix.json"],
    ['{"row":1\n{}', "line 1 of fix.json"],
    ['{"row":\n{}}', "must be { table"],
    ['{"key":"x","row":100}', "must be { table"],
  ] as const) {
    save(contents);
    expect(await run("alice", "tables correct bank fix.json")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(cause),
    });
  }
});

test("a row's history has each caller, and a reason stays text", async () => {
  const { node, run } = await start();
  const reason = '=1+1,"x"\n\u001b[2J\u202e;@SUM(A1)';
  const corrected = await run("alice", "tables correct bank fix.json --json --reason", reason);
  const { cursor } = JSON.parse(corrected.stdout);
  await run("alice", `tables revert bank ${cursor} --reason`, "wrong ticket");
  await node.close();
  const list = async (flags: string) =>
    (await run("alice", `tables changes --archive archive ${flags}`)).stdout;

  const history = await list("--table accounts --key x");
  expect(history).toMatch(/set .* by web\n.*90\n.*#correct .* by alice .*\n.*100\n.*#revert/);
  expect(history).toContain(`reverts ${cursor}  by alice  reason "wrong ticket"`);
  expect(history).not.toMatch(/[^\n -~]/);
  const json = (await list("--user alice --json")).trim().split("\n");
  expect(json.map((line) => JSON.parse(line))).toMatchObject([
    { user: "alice", reason },
    { reverts: cursor },
  ]);
  expect(parse(await list("--csv"), { bom: true, columns: true })).toMatchObject([
    { command: "set", user: "web", reason: "" },
    { user: "alice", reason: String.raw`'=1+1,"x"\u000a\u001b[2J\u202e;'@SUM(A1)` },
    { reverts: cursor },
  ]);
});

test("a reason that a spreadsheet could read as a value is marked as text", async () => {
  const { node, run } = await start();
  const values = ["007", "1.10", "-5", "DEC-12", "1 December", "3:15 pm", "50%", "$5", "TRUE"];
  const texts = ["ticket-4711", "typo"];
  for (const reason of [...values, ...texts]) {
    await node.correct("bank", [{ table: "accounts", key: reason, create: true, row: 1 }], {
      reason,
    });
  }
  await node.close();
  const { stdout } = await run(
    "alice",
    "tables changes --archive archive --command #correct --csv",
  );
  expect(parse(stdout, { bom: true, columns: true })).toMatchObject(
    [...values.map((value) => `'${value}`), ...texts].map((reason) => ({ reason })),
  );
});

/** When `serve file` creates `./tsoracle-data`, and what it does in a second folder. */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { findUsed, readRecord, writeRecord } from "../../../src/cli/serve/directory-record.ts";
import { nodeDisk } from "../../../src/lib/disk/node-disk.ts";
import { expectUsageError, runInProcess } from "../../support/in-process.ts";
import { reservePort } from "../../support/processes/ports.ts";
import { COMMAND, Processes, type Running } from "../../support/processes/server-process.ts";
import { nightlyOnly } from "../../support/seeds.ts";

const DATA = "tsoracle-data";
const ROOT = join(COMMAND, "../..");

const processes = new Processes();
let home: string;
let port: number;
let first: string;
let second: string;
beforeEach(async () => {
  home = processes.directory();
  first = processes.directory();
  second = processes.directory();
  port = await reservePort();
});
afterEach(async () => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  await processes.end();
});

type Variables = Readonly<Record<string, string>>;

function createEnvironment(env: Variables = {}): Variables {
  return { HOME: home, XDG_STATE_HOME: home, TSORACLE_LISTEN: `127.0.0.1:${port}`, ...env };
}

function start(cwd: string, args: readonly string[] = [], env: Variables = {}): Running {
  return processes.start(args, { cwd, env: createEnvironment(env) });
}

function init(cwd: string) {
  return runInProcess(["init"], { cwd, env: createEnvironment() });
}

/** Takes one number from a server, and stops it. */
async function take(server: Running): Promise<number> {
  const endpoints = ["--endpoints", await server.serving(), "--timeout", "30s"];
  const { stdout, stderr } = await runInProcess(["seq", "next", "invoices", ...endpoints]);
  expect(stderr).toBe("");
  await server.kill();
  return Number(stdout);
}

/** Leaves a state that has been served, but has no sequences. */
async function serveIdly(server: Running): Promise<void> {
  await server.serving();
  await server.stop();
}

async function expectRefusal(server: Running, named: readonly string[]): Promise<void> {
  await expect(server.serving()).rejects.toThrow("ended before");
  const ended = await server.ended;
  expectUsageError({ ...ended, stderr: ended.stderr.replace(/^\{.*\n/gm, "") }, named);
}

function expectSecondFolder(server: Running): Promise<void> {
  return expectRefusal(server, [`--state-dir ${join(first, DATA)}`, "tsoracle init"]);
}

describe("a start that is not a trial creates nothing", () => {
  const NO_DATA = ["has no data", "tsoracle init"];
  const WAIVER = { TSORACLE_ALLOW_UNAUTHENTICATED_CALLS: "true" };
  test.each<[string, readonly string[], Variables, readonly string[]]>([
    ["a named directory", ["--state-dir", DATA], {}, NO_DATA],
    ["a configuration file", ["--config", "../config.json"], {}, NO_DATA],
    ["--require-data", ["--require-data", "--init"], {}, NO_DATA],
    ["an open client port", ["--listen", "0.0.0.0:0"], WAIVER, NO_DATA],
    ["an open HTTP port", ["--http-listen", "0.0.0.0:0"], WAIVER, NO_DATA],
    ["a node's directory", [], { TSORACLE_DATA_DIR: "d" }, ["TSORACLE_DATA_DIR", "serve paxos"]],
    ["a lost URL", [], { TSORACLE_POSTGRES_URL: "" }, ["TSORACLE_POSTGRES_URL", "serve postgres"]],
    ["a line break", [], { TSORACLE_STATE_DIR: "data\r" }, ['data\\r" has no data']],
    ...nightlyOnly<[string, readonly string[], Variables, readonly string[]]>(
      ["TSORACLE_REQUIRE_DATA", [], { TSORACLE_REQUIRE_DATA: "true" }, NO_DATA],
      ["peers", [], { TSORACLE_PEERS: "1=127.0.0.1:1" }, ["TSORACLE_PEERS", "serve paxos"]],
      ["a join", [], { TSORACLE_JOIN: "wait" }, ["TSORACLE_JOIN", "serve paxos"]],
      ["a prefix", [], { TSORACLE_ETCD_PREFIX: "/a/" }, ["TSORACLE_ETCD_PREFIX", "serve etcd"]],
    ),
  ])("%s", async (_, args, env, named) => {
    const cwd = join(first, "folder");
    mkdirSync(cwd);
    writeFileSync(join(first, "config.json"), "{}");
    await expectRefusal(start(cwd, args, env), named);
    expect(readdirSync(cwd)).toEqual([]);
  });
});

describe("a second folder at the same address", () => {
  test("needs `tsoracle init` once the first has sequences, however the address is spelt", async () => {
    expect(await take(start(first))).toBe(0);
    await expectSecondFolder(start(second, ["--listen", `localhost:${port}`]));
    expect(existsSync(join(second, DATA))).toBe(false);
    mkdirSync(join(second, DATA));
    await expectSecondFolder(start(second));

    expect(await init(second)).toMatchObject({ code: 0 });
    await serveIdly(start(second));
    expect(await take(start(second)), "the permission outlasts an idle start").toBe(0);
    expect(await take(start(first))).toBe(1);
  });

  test("needs it after a named directory, whose option may have been forgotten", async () => {
    expect(await take(start(first, ["--state-dir", "data", "--init"]))).toBe(0);
    await expectRefusal(start(first), [`--state-dir ${join(first, "data")}`, "tsoracle init"]);
  });

  test("needs it while the first is running, and no longer once that has stopped unused", async () => {
    const running = start(first);
    await running.serving();
    await expectSecondFolder(start(second));
    await running.kill();
    expect(await take(start(second))).toBe(0);
  });

  test("is refused although an earlier trial left a state, which `tsoracle init` then keeps", async () => {
    await serveIdly(start(second));
    expect(await init(second), "no start would be refused").toMatchObject({ code: 1 });
    await take(start(first));
    await expectSecondFolder(start(second));
    expect(await init(first), "it has sequences").toMatchObject({ code: 1 });
    expect(await init(second)).toMatchObject({ code: 0 });
    expect(await take(start(second))).toBe(0);
  });

  test("is told to name the state that it already has, and then starts", async () => {
    await serveIdly(start(second));
    await take(start(first));
    const own = join(second, DATA);
    await expectRefusal(start(second), [`--state-dir ${own}`, "`tsoracle init`"]);
    expect(await take(start(second, ["--state-dir", own]))).toBe(0);
  });

  test("is refused after a later folder without sequences, and after its own state was deleted", async () => {
    await take(start(first));
    await serveIdly(start(second, ["--init"]));
    await expectSecondFolder(start(processes.directory()));

    rmSync(join(second, DATA), { recursive: true });
    await serveIdly(start(second, ["--listen", "127.0.0.1:0"]));
    await expectSecondFolder(start(second));
  });

  test("is refused if only the HTTP address is the same, with the record in the home directory", async () => {
    const args = ["--listen", "127.0.0.1:0", "--http-listen", `127.0.0.1:${port}`];
    await take(start(first, args, { XDG_STATE_HOME: "" }));
    expect(readdirSync(join(home, ".local/state/tsoracle"))).toHaveLength(1);
    await expectSecondFolder(start(second, args, { XDG_STATE_HOME: "relative" }));
  });

  test("starts if the first was deleted, as does a folder at another address", async () => {
    await take(start(first));
    const elsewhere = ["--listen", `127.0.0.1:${await reservePort()}`];
    expect(await take(start(processes.directory(), elsewhere))).toBe(0);
    rmSync(join(first, DATA), { recursive: true });
    expect(await take(start(second))).toBe(0);
  });
});

test("a home directory that cannot be used does not stop a trial", async () => {
  const file = join(home, "file");
  writeFileSync(file, "");
  expect(await take(start(first, [], { HOME: file, XDG_STATE_HOME: "" }))).toBe(0);
});

test.for([
  ["HOME", ""],
  ["HOME", "home"],
  ["XDG_STATE_HOME", ""],
  ["XDG_STATE_HOME", "state"],
  ["XDG_STATE_HOME", ".."],
] as const)("the record at %s=DATA/%s does not block that directory", async ([name, path]) => {
  const data = join(first, "tsoracle");
  const env = { XDG_STATE_HOME: "", [name]: join(data, path) };
  expect(await take(start(first, ["--state-dir", data, "--init"], env))).toBe(0);
  expect(readdirSync(data, { recursive: true }).join()).toMatch(/[0-9a-f]{32}\.json/);
  expect(await take(start(first, ["--state-dir", data]))).toBe(1);
});

test("a folder that has more than the record still blocks a data directory", async () => {
  const env = { XDG_STATE_HOME: join(first, "xdg") };
  await take(start(first, ["--state-dir", first, "--init"], env));
  writeFileSync(join(first, "xdg/tsoracle/ENGINE"), "");
  const { code, stderr } = await runInProcess(["doctor", "--data-dir", first]);
  expect(code).not.toBe(0);
  expect(stderr).toContain(join(first, "xdg"));
});

test("the record is bounded, forgets sequences last, and is checked without a lock", async () => {
  await take(start(first));
  vi.stubEnv("XDG_STATE_HOME", home);
  const lock = vi.spyOn(nodeDisk, "lock");
  for (let n = 0; n < 70; n++) {
    const directory = join(second, `${n}`);
    await writeRecord([{ address: `127.0.0.1:${port}`, directory, isEstablished: false }]);
  }
  expect(readdirSync(join(home, "tsoracle"))).toHaveLength(64);
  expect(await findUsed(await readRecord())).toMatchObject({ directory: join(first, DATA) });
  expect(lock).not.toHaveBeenCalled();
});

test("`npm start` is never refused in a checkout, unlike in a project that uses the package", async () => {
  await take(start(first));
  for (const name of ["bin", "dist", "package.json"]) {
    cpSync(join(ROOT, name), join(second, name), { recursive: true });
  }
  symlinkSync(join(ROOT, "node_modules"), join(second, "node_modules"));
  const project = processes.directory();
  const scripts = { start: `node ${join(second, "bin/tsoracle.js")}` };
  writeFileSync(join(project, "package.json"), JSON.stringify({ scripts }));
  // The wrapper gives npm and the server one process group, so that both are killed.
  const run = (cwd: string, program: string, args: readonly string[]) =>
    processes.start(args, {
      program,
      cwd,
      wrapper: ["env", "-u", "npm_lifecycle_event"],
      env: createEnvironment({ npm_config_update_notifier: "false" }),
    });
  const npmStart = ["--silent", "start", "--", "serve", "file", "--no-metrics"];

  await expectSecondFolder(run(project, "npm", npmStart));
  await expectSecondFolder(run(second, process.execPath, ["bin/tsoracle.js", "--no-metrics"]));
  expect(await take(run(second, "npm", npmStart))).toBe(0);
});

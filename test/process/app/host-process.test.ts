/** An application inside a worker, a debugger, a reloading server, or with two copies of the package. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { permitCluster } from "../../support/first-start.ts";
import { ROOT, readFile } from "../../support/manual.ts";
import { commandEnvironment, Processes } from "../../support/processes/server-process.ts";

const MIB = 1024 * 1024;
const processes = new Processes();
const copy = processes.directory();
beforeAll(() => {
  symlinkSync(join(ROOT, "node_modules"), join(copy, "node_modules"));
  for (const name of ["package.json", "dist"]) {
    cpSync(join(ROOT, name), join(copy, name), { recursive: true });
  }
});
afterAll(() => processes.end());

/** Creates a project in which the built package is `tsoracle`, and a second copy of it is `copy`. */
function createProject(files: Record<string, string>): string {
  const project = processes.directory();
  mkdirSync(join(project, "node_modules"));
  symlinkSync(ROOT, join(project, "node_modules/tsoracle"));
  symlinkSync(copy, join(project, "node_modules/copy"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  return project;
}

/** Runs `main.mjs`, which must print one JSON value. */
async function run(project: string, flags: readonly string[] = [], env = {}) {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...flags, "main.mjs"], {
    cwd: project,
    env: { ...commandEnvironment(), ...env },
    timeout: 50_000,
  });
  return { printed: JSON.parse(stdout), stderr };
}

test("a worker's quota follows its old generation, whatever the size of the young one", async () => {
  const project = createProject({
    "main.mjs": `
      import { Worker } from "node:worker_threads";
      const resourceLimits = { maxOldGenerationSizeMb: 128, maxYoungGenerationSizeMb: 192 };
      new Worker("./worker.mjs", { resourceLimits });`,
    "worker.mjs": `
      import { startNode } from "tsoracle/app";
      const node = await startNode({ directory: "data", machines: {}, init: true });
      console.log(node.status().memory.maxStateBytes);
      await node.close();`,
  });
  expect((await run(project)).printed).toBe(0.75 * (128 - 32) * MIB);
});

test("a command has no time limit while the inspector is open, and the node warns once", async () => {
  const project = createProject({
    "main.mjs": `
      import inspector from "node:inspector";
      import { defineMachine, startNode, table } from "tsoracle/app";
      const pause = ({ done }, ms) => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
        done.set(ms, true);
      };
      const m = defineMachine({ state: { done: table() }, commands: { pause } });
      const node = await startNode({ directory: "data", machines: { m }, init: true });
      async function call(ms) {
        await node.machines.m.pause(ms).catch(() => undefined); // The deadline counts the pause.
        await node.machines.m.pause(0);
        return node.read(({ m }) => m.done.has(ms));
      }
      inspector.open(0, "127.0.0.1");
      const open = await call(11_000);
      inspector.close();
      console.log(JSON.stringify({ open, closed: await call(20_000) }));
      await node.close();`,
  });
  const { printed, stderr } = await run(project);
  expect(printed).toEqual({ open: true, closed: false });
  expect(stderr.match(/no time limit/g)).toHaveLength(1);
});

test("machines, errors, schemas and metrics work across two copies of the package", async () => {
  const project = createProject({
    "main.mjs": `
      import * as own from "tsoracle/app";
      import * as other from "copy/app";
      import { registerMetrics } from "copy/monitoring";
      import { Registry } from ${JSON.stringify(import.meta.resolve("@prometheus-io/client"))};
      const never = { "~standard": { validate: () => ({ issues: [{ message: "no" }] }) } };
      const state = { rows: other.table() };
      const commands = {
        refuse: (_, __, tx) => tx.refuse("no"),
        raise: () => { throw new other.OracleError("TSO_COMMAND_REFUSED", "no"); },
        checked: other.command(never, () => 1),
      };
      const m = other.defineMachine({ state, commands });
      const node = await own.startNode({ directory: "data", machines: { m }, init: true });
      const calls = Object.keys(commands).map((name) => node.machines.m[name]().catch((e) => e));
      const errors = await Promise.all(calls);
      const registry = new Registry();
      const unregister = registerMetrics({ server: node.server, registry });
      const hasBuckets = (await registry.metrics()).includes("_bucket{");
      const codes = errors.map((error) => error instanceof other.OracleError && error.code);
      console.log(JSON.stringify({ codes, hasBuckets }));
      unregister();
      await node.close();`,
  });
  expect((await run(project)).printed).toEqual({
    codes: ["TSO_COMMAND_REFUSED", "TSO_COMMAND_REFUSED", "TSO_INVALID_ARGUMENT"],
    hasBuckets: true,
  });
});

/**
 * Runs `main` with the web example as the module `first`, and edits of it in other files. The
 * environment is that of a first start in production, unless `env` overrides it.
 */
async function runRecipe(main: string, env = {}) {
  const code = readFile("examples/web-frameworks/ledger.ts");
  const project = createProject({
    "first.mts": code,
    "edited.mts": code.replace("INV-", "NEW-").replace("tsoracle/app", "copy/app"),
    "broken.mts": code.replace("startNode({", "startNode({ misspelt: true,"),
    "relative.mts": code.replace(
      "startNode({ directory,",
      'startNode({ init: true, directory: "./data",',
    ),
    "main.mjs": `
      import { renameSync, rmSync } from "node:fs";
      import * as first from "./first.mts";
      const issue = async ({ getNode }, order) => (await getNode()).machines.ledger.issue(order);
      ${main}`,
  });
  const directory = join(processes.directory(), "ledger");
  permitCluster(directory);
  const { printed } = await run(project, ["--import", import.meta.resolve("tsx")], {
    NODE_ENV: "production",
    LEDGER_DIR: directory,
    ...env,
  });
  return printed;
}

test.each([
  ["development", ["INV-1", "NEW-2", "NEW-3", "INV-1"]],
  ["production", ["INV-1", "INV-2", "INV-3", "INV-1"]],
])("the web example survives a second evaluation in %s", async (mode, invoices) => {
  const main = `
    import * as edited from "./edited.mts";
    const before = await issue(first, "a");
    const after = await Promise.all([issue(edited, "b"), issue(first, "c"), issue(edited, "a")]);
    console.log(JSON.stringify([before, ...after]));
    await (await edited.getNode()).close();`;
  expect(await runRecipe(main, { NODE_ENV: mode })).toEqual(invoices);
});

test("the web example refuses a relative directory", async () => {
  const main = `
    const message = await first.getNode().then((node) => node.close(), (error) => error.message);
    console.log(JSON.stringify(message ?? "started"));`;
  expect(await runRecipe(main, { LEDGER_DIR: "./data" })).toMatch(/LEDGER_DIR.*"\.\/data"/);
});

test("the web example starts once another node has released the directory", async () => {
  const main = `
    import { startNode } from "tsoracle/app";
    const old = await startNode({ directory: process.env.LEDGER_DIR, machines: {}, init: true });
    const refusal = await issue(first, "a").catch((error) => error.code);
    await old.close();
    console.log(JSON.stringify([refusal, await issue(first, "a")]));
    await (await first.getNode()).close();`;
  expect(await runRecipe(main)).toEqual(["TSO_LOCKED", "INV-1"]);
});

test("the web example keeps the node of a later edit when an earlier start fails", async () => {
  const main = `
    import * as broken from "./broken.mts";
    const both = await Promise.all([broken.getNode().catch((error) => error.code), issue(first, "a")]);
    console.log(JSON.stringify([...both, await issue(first, "b")]));
    await (await first.getNode()).close();`;
  const printed = await runRecipe(main, { NODE_ENV: "development" });
  expect(printed).toEqual(["TSO_INVALID_OPTION", "INV-1", "INV-2"]);
});

test("the web example continues the invoices of data that was moved out of the project", async () => {
  const main = `
    import * as relative from "./relative.mts";
    const before = await issue(relative, "a");
    await (await relative.getNode()).close();
    delete globalThis.ledgerNode;
    rmSync(process.env.LEDGER_DIR, { recursive: true });
    renameSync("data", process.env.LEDGER_DIR);
    console.log(JSON.stringify([before, await issue(first, "b"), await issue(first, "a")]));
    await (await first.getNode()).close();`;
  expect(await runRecipe(main)).toEqual(["INV-1", "INV-2", "INV-1"]);
});

test("the web example ends the process when its node fails", async () => {
  const main = `
    const node = await first.getNode();
    renameSync(process.env.LEDGER_DIR, "moved");
    const traffic = setInterval(() => issue(first, crypto.randomUUID()).catch(() => {}), 50);
    await node.done.catch(() => clearInterval(traffic));
    console.log(JSON.stringify("still running"));`;
  await expect(runRecipe(main)).rejects.toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining("TSO_STORAGE"),
  });
});

/** What a restored application and a drill do to the cluster whose data they have. */
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import {
  defineMachine,
  type NodeOptions,
  restoreBackup,
  startNode,
  table,
} from "../../../src/app/index.ts";
import { isDrill } from "../../../src/base/drills.ts";
import { silentLogger } from "../../../src/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

const board = defineMachine({
  state: { notes: table<string, boolean>() },
  commands: {
    pin({ notes }, text: string) {
      notes.set(text, true);
    },
  },
});

/** Founds a cluster of two nodes that use no sequences, backs it up, and stops node 1. */
async function prepare() {
  const cwd = processes.directory();
  const at = (name: string) => join(cwd, name);
  const [first, second] = await reservePorts(2);
  const peers = `1=127.0.0.1:${first},2=127.0.0.1:${second}`;
  const faults: unknown[] = [];
  const start = async (name: string, options: Omit<NodeOptions, "machines" | "directory">) => {
    const common = { machines: { board }, logger: silentLogger, deadlineMs: 60_000 };
    const node = await startNode({ ...common, directory: at(name), ...options });
    onTestFinished(() => node.close());
    return node;
  };
  const warn = (fields: Readonly<Record<string, unknown>>) => void faults.push(fields["fault"]);
  const [lost, old] = await Promise.all([
    start("1", { id: 1, peers }),
    start("2", { id: 2, peers, logger: { ...silentLogger, warn } }),
  ]);
  await lost.machines.board.pin("a");
  await lost.backup(at("backup"));
  await lost.close();
  const run = (line: string) => runInProcess(line.split(" "), { cwd });
  return { at, run, old, faults, startFirst: (name: string) => start(name, { id: 1, peers }) };
}

test("M10: an old node stops when the restored node answers at a member's address", async () => {
  const { run, old, startFirst } = await prepare();
  const { stdout, stderr } = await run("import backup --data-dir new --skip 10");
  expect(stdout, stderr).toContain("empty their data directories");
  await Promise.all([expect(old.done).rejects.toThrow("SUPERSEDED"), startFirst("new")]);
});

test("a drill stops nobody at a member's address, and becomes production only with a list", async () => {
  const { at, run, old, faults, startFirst } = await prepare();
  expect((await run("import backup --data-dir drill --drill")).code).toBe(0);
  const drill = await startFirst("drill");
  expect(isDrill(drill.log.status().clusterId ?? "")).toBe(true);
  await expect.poll(() => faults, { timeout: 60_000 }).toContain("wrong-cluster");
  await drill.backup(at("of-drill"));
  await drill.close();
  await startFirst("1");
  await old.machines.board.pin("b");

  const restore = (name: string, options: object) =>
    restoreBackup({ file: at("of-drill"), directory: at(name), ...options });
  await expect(restore("a", { skip: 10 })).rejects.toThrow("backup of a drill");
  await expect(restore("a", { drill: "yes" })).rejects.toThrow("true or false");
  expect((await restore("a", { drill: true })).report.at(-1)).toContain("drill");
  expect((await restore("b", { sequences: {} })).report.at(-1)).not.toContain("drill");
});

test("only an application can be marked as a drill", async () => {
  const cwd = processes.directory();
  const run = (line: string) => runInProcess(line.split(" "), { cwd });
  await run("init --data-dir empty");
  await run("export --data-dir empty state");
  const [port] = await reservePorts(1);
  for (const target of ["--data-dir new", `--endpoints 127.0.0.1:${port}`]) {
    const ended = await run(`import state --drill ${target}`);
    expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining("--drill") });
  }
});

/** Imports, restores and moves into directories that exist, but have no data. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { defineMachine, restoreBackup, startNode, table } from "tsoracle/app";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { silentLogger as logger } from "../../../src/lib/base/logger.ts";
import { runInProcess } from "../../support/in-process.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { Processes } from "../../support/processes/server-process.ts";
import { isRocksdbMissing } from "../../support/tools.ts";

const processes = new Processes();
afterAll(() => processes.end());

const ledger = defineMachine({
  state: { invoices: table<string, bigint>() },
  commands: {
    issue({ invoices }, order: string, tx) {
      const number = tx.nextNumber("invoices");
      invoices.set(order, number);
      return number;
    },
  },
});
const machines = { ledger };
const ENGINES = (await isRocksdbMissing()) ? ["wal"] : ["wal", "rocksdb"];

const root = processes.directory();
/** In both files, the next invoice is number 1. */
const BACKUP = join(root, "application.backup");
const EXPORT = join(root, "oracle.export");
const run = (...args: string[]) => runInProcess(args);
const LISTEN = ["--listen", "127.0.0.1:0"];
const INCOMPLETE = { code: 1, stderr: expect.stringContaining("is not complete") };

beforeAll(async () => {
  const node = await startNode({ directory: join(root, "old"), init: true, machines, logger });
  await node.machines.ledger.issue("a");
  await node.backup(BACKUP);
  await node.close();
  const server = await processes.serve(join(root, "single"));
  await run("seq", "next", "invoices", "--endpoints", server.address);
  await server.stop();
  expect(await run("export", EXPORT, "--data-dir", join(root, "single"))).toMatchObject({
    code: 0,
  });
});

async function expectToContinue(directory: string): Promise<void> {
  expect(await run("seq", "list", "--data-dir", directory)).toMatchObject({
    stdout: "invoices\t0\t1\n",
  });
  expect(readdirSync(directory).filter((name) => /^(NEW-|WAIT|INCOMP|REACHED)/.test(name))).toEqual(
    [],
  );
}

/** Starts node 1 of two with a permit, so that it waits for its peer. */
async function startWaiting(storage = "wal") {
  const directory = processes.directory();
  const [peer, port, ...others] = (await reservePorts(4)).map((each) => `127.0.0.1:${each}`);
  const serve = ["serve", "paxos", "--node-id", "1", "--data-dir", directory];
  const node = processes.start([
    ...[...serve, "--storage", storage, "--peers", `1=${peer},2=${others[0]}`],
    ...["--tso-peers", `1=${port},2=${others[1]}`],
  ]);
  await node.serving();
  expect(await run("init", "--cluster", "--data-dir", directory)).toMatchObject({ code: 0 });
  const kill = async (): Promise<void> => {
    node.signal("SIGKILL");
    await node.ended;
  };
  return { directory, kill, alone: [...serve, "--peers", `1=${peer}`, "--tso-peers", `1=${port}`] };
}

describe("the directory of a node that has waited", () => {
  test.each(ENGINES)("on %s takes an application once it has stopped", async (storage) => {
    const { directory, kill } = await startWaiting(storage);
    const restore = () => restoreBackup({ file: BACKUP, directory, skip: 0 });
    await expect(restore()).rejects.toThrow("running");
    expect(await run("import", BACKUP, "--skip", "0", "--data-dir", directory)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("running"),
    });
    await kill();
    await restore();
    await expectToContinue(directory);
    await using node = await startNode({ directory, machines, logger });
    expect(await node.machines.ledger.issue("b")).toBe(1n);
  });

  test("has no data to read, and takes a single server", async () => {
    const { directory, kill } = await startWaiting();
    await kill();
    const at = ["--data-dir", directory];
    expect((await run("doctor", ...at)).stdout).toContain("no data");
    for (const command of [["seq", "list"], ["export", join(root, "none")], ["recover"]]) {
      const { code, stderr } = await run(...command, ...at);
      expect([code === 0, stderr]).toEqual([false, expect.stringContaining("has no data")]);
    }
    expect(await run("import", EXPORT, "--nothing-is-missing", ...at)).toMatchObject({ code: 0 });
    await expectToContinue(directory);
  });

  test("takes a move", async () => {
    const { directory, kill, alone } = await startWaiting();
    await kill();
    const from = processes.directory();
    await run("import", EXPORT, "--nothing-is-missing", "--data-dir", from);
    const moved = processes.start([...alone, "--move-from", from]);
    await moved.leading();
    await moved.stop();
    await expectToContinue(directory);
  });
});

describe("a backup that ends early", () => {
  function truncate(file: string): string {
    const path = join(processes.directory(), "truncated");
    writeFileSync(path, readFileSync(file).subarray(0, -8));
    return path;
  }

  test("blocks an initialised default directory until the import is repeated", async () => {
    const cwd = processes.directory();
    const directory = join(cwd, "tsoracle-data");
    await run("init", "--data-dir", directory);
    expect(
      await run("import", truncate(EXPORT), "--nothing-is-missing", "--data-dir", directory),
    ).toMatchObject({
      code: 1,
    });
    for (const args of [LISTEN, [...LISTEN, "--init"], ["init"]]) {
      expect(await processes.run(args, { cwd })).toMatchObject(INCOMPLETE);
    }
    expect(
      await run("import", EXPORT, "--nothing-is-missing", "--data-dir", directory),
    ).toMatchObject({ code: 0 });
    await expectToContinue(directory);
  });

  test("suspends a permit until the restore is repeated", async () => {
    const directory = processes.directory();
    const init = () => run("init", "--cluster", "--data-dir", directory);
    await init();
    await expect(restoreBackup({ file: truncate(BACKUP), directory, skip: 0 })).rejects.toThrow();
    await expect(startNode({ directory, machines, logger })).rejects.toThrow("is not complete");
    expect(await init()).toMatchObject(INCOMPLETE);
    await run("import", BACKUP, "--skip", "0", "--data-dir", directory);
    await expectToContinue(directory);
  });
});

test("an application's import names a single server's `init` as the mistake", async () => {
  const directory = processes.directory();
  await run("init", "--data-dir", directory);
  const before = readdirSync(directory);
  expect(await run("import", BACKUP, "--skip", "0", "--data-dir", directory)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("initialised for a single server"),
  });
  expect(readdirSync(directory)).toEqual(before);
});

/** A deploy changes the symbolic links that lead to a data directory, while the data stays. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileDriver, OracleClient, OracleServer } from "tsoracle";
import { defineMachine, startNode, table } from "tsoracle/app";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { isEmpty } from "../../../support/first-start.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";

const lacksRocksdb = await isRocksdbMissing();
const processes = new Processes();
afterAll(() => processes.end());

const ledger = defineMachine({
  state: { unused: table() },
  commands: { issue: (_state, _order: string, tx) => tx.nextNumber("invoices") },
});

const LAYOUT = "mkdir -p shared/data r1 r2; ln -s ../shared/data r1/data; ln -s r1 current";
const SWITCH = "rm current; ln -s r2 current";
/** Longer than the interval between a node's checks of its files. */
const BUSY_MS = 50;

for (const storage of ["file", "wal", "rocksdb"] as const) {
  describe.skipIf(storage === "rocksdb" && lacksRocksdb)(`a server on ${storage}`, () => {
    function prepare() {
      const cwd = processes.directory();
      const shell = (script: string) => execFileSync("sh", ["-ec", script], { cwd });
      shell(LAYOUT);
      const start = (path = "current/data") =>
        storage === "file" ? startOnFile(join(cwd, path)) : startOnLog(join(cwd, path), storage);
      return { shell, start };
    }

    test("continues, and loses no number, while its path leads to no data", async () => {
      const { shell, start } = prepare();
      const server = await start();
      for (const script of [
        "mv r1 previous",
        "rm -r previous",
        "rm current",
        "touch current",
        "rm current; ln -s current current",
        SWITCH,
        "mkdir r2/data; touch r2/data/.gitkeep",
        "rm -r r2/data; ln -s ../shared/data r2/data",
        "rm current",
      ]) {
        shell(script);
        await keepBusy(server);
      }
      const last = await server.issue();
      await server.close();
      expect(await (await start("shared/data")).issue()).toBe(last + 1n);
    });

    test("resolves a directory that it has to create", async () => {
      const { shell, start } = prepare();
      const server = await start("current/data/nodes/1");
      shell("rm current");
      await keepBusy(server);
    });

    test.each([
      ["an older copy", "mv older r2/data"],
      ["a copy of hard links", "cp -al shared/data r2/data"],
    ])("stops when its path leads to %s", async (_, script) => {
      const { shell, start } = prepare();
      await (await start()).close();
      shell("cp -a shared/data older");
      const server = await start();
      const before = await server.issue();
      shell(`${script}; ${SWITCH}`);
      await expect(keepBusy(server)).rejects.toThrow();
      await expect(server.done).rejects.toMatchObject({
        code: "TSO_STORAGE",
        message: expect.stringMatching(/r2\/data.*shared\/data/),
      });
      await server.close();
      expect(await (await start("shared/data")).issue()).toBeGreaterThan(before);
    });
  });
}

test("an empty path does not stand for the working directory", async () => {
  const cwd = vi.spyOn(process, "cwd").mockReturnValue(processes.directory());
  onTestFinished(() => cwd.mockRestore());
  await expect(fileDriver({ directory: "", create: true })).rejects.toMatchObject({
    code: "TSO_STORAGE",
  });
});

interface Issuer {
  readonly done: Promise<unknown>;
  issue(): Promise<bigint>;
  close(): Promise<void>;
}

async function keepBusy(server: Issuer): Promise<void> {
  const endsAt = performance.now() + BUSY_MS;
  while (performance.now() < endsAt) await server.issue();
  await server.issue();
}

/** The server's segments are small, so that it keeps creating files. */
async function startOnFile(directory: string): Promise<Issuer> {
  const driver = await fileDriver({ directory, create: isEmpty(directory), segmentBytes: 4096 });
  const server = await OracleServer.start({ driver, listen: "127.0.0.1:0", logger: silentLogger });
  const client = OracleClient.connect(server.address ?? "");
  const close = async (): Promise<void> => {
    await client.close();
    await server.close();
    await driver.close();
  };
  onTestFinished(close);
  return { done: server.done, close, issue: async () => (await client.getSeq("invoices")).start };
}

/** The node takes frequent snapshots, so that it keeps creating files. */
async function startOnLog(directory: string, storage: "wal" | "rocksdb"): Promise<Issuer> {
  const init = isEmpty(directory);
  const common = { machines: { ledger }, logger: silentLogger, deadlineMs: 60_000, init };
  const node = await startNode({ ...common, directory, storage, core: { snapshotEntries: 10 } });
  const close = () => node.close();
  onTestFinished(close);
  return { done: node.done, close, issue: () => node.machines.ledger.issue("order") };
}

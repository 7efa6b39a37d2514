/** Data that is moved or deleted under a running node, and RocksDB with a lost or damaged log. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { defineMachine, startNode, table } from "tsoracle/app";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { createJournal } from "../../../../src/lib/disk/journal.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { isEmpty } from "../../../support/first-start.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import { isRocksdbMissing } from "../../../support/tools.ts";

const lacksRocksdb = await isRocksdbMissing();
const processes = new Processes();
afterAll(() => processes.end());

const ledger = defineMachine({
  state: { invoices: table<string, boolean>() },
  commands: { issue: (_state, _order: string, tx) => tx.nextNumber("invoices") },
});

function prepare() {
  const cwd = processes.directory();
  const directory = join(cwd, "data");
  const start = async (storage: "wal" | "rocksdb") => {
    const common = { machines: { ledger }, logger: silentLogger, deadlineMs: 60_000 };
    const node = await startNode({ ...common, directory, storage, init: isEmpty(directory) });
    onTestFinished(() => node.close());
    return node;
  };
  const issueOnRocksdb = async (): Promise<bigint> => {
    await using node = await start("rocksdb");
    return await node.machines.ledger.issue("order");
  };
  const shell = (script: string) => execFileSync("sh", ["-ec", script], { cwd });
  return { directory, start, issueOnRocksdb, shell };
}

const SWAP = "cp -a data new; mv data old; mv new data";
const LOST = {
  code: "TSO_STORAGE",
  message: expect.stringContaining("moved, replaced or deleted"),
};

describe.each([false, true])("a journal's next frame (in a new segment: %s)", (roll) => {
  async function appendAfter(script: string): Promise<number> {
    const { directory, shell } = prepare();
    const frame = { meta: Uint8Array.of(1), ops: [] };
    const journal = await createJournal({ disk: nodeDisk, directory, remedy: "" }, frame);
    onTestFinished(() => journal.close());
    shell(script);
    return journal.append(frame, { roll });
  }

  test.each([
    "rm -r data",
    "rm data/*.seg",
    "mv data old",
    "cp -a data new; rm -r data; ln -s new data",
    SWAP,
  ])("fails after %s", async (script) => {
    await expect(appendAfter(script)).rejects.toMatchObject({ code: "TSO_STORAGE" });
  });

  test("is written if the path still leads to the same files", async () => {
    expect(await appendAfter("mv data new; ln -s new data")).toBeGreaterThan(0);
  });
});

for (const storage of ["wal", "rocksdb"] as const) {
  describe.skipIf(storage === "rocksdb" && lacksRocksdb)(`a node on ${storage}`, () => {
    test("stops when its directory is replaced by a copy", async () => {
      const { start, shell } = prepare();
      const node = await start(storage);
      await node.machines.ledger.issue("before");
      shell(SWAP);
      const issueMany = async (): Promise<void> => {
        for (let count = 0; count < 1_000; count++) await node.machines.ledger.issue("after");
      };
      await expect(issueMany()).rejects.toThrow();
      await expect(node.done).rejects.toMatchObject(LOST);
    });
  });
}

test("a node on wal closes although its directory was deleted", async () => {
  const { directory, start, shell } = prepare();
  const node = await start("wal");
  await node.machines.ledger.issue("before");
  shell("rm -r data");
  await node.close();
  expect(existsSync(directory), "closing does not recreate the directory").toBe(false);
});

describe.skipIf(lacksRocksdb)("a stopped node on RocksDB", () => {
  test.each([
    "rm data/log/db/*.log data/REACHED",
    'for file in data/log/db/*.log; do : >"$file"; done',
    'for file in data/log/db/*.log; do head -c 700 "$file" >cut; mv cut "$file"; done',
    "rm -r data/log/db",
  ])("is refused after %s", async (script) => {
    const { directory, issueOnRocksdb, shell } = prepare();
    for (const number of [0n, 1n]) expect(await issueOnRocksdb()).toBe(number);
    shell(script);
    const message = expect.stringContaining("*.log");
    const exported = await processes.run(["export", "-", "--data-dir", directory]);
    expect(exported).toMatchObject({ code: 1, stderr: message });
    await expect(issueOnRocksdb()).rejects.toMatchObject({ code: "TSO_STORAGE", message });
  });

  test("is refused by every command, and left unchanged, if its log is damaged", async () => {
    const { directory, issueOnRocksdb, shell } = prepare();
    await issueOnRocksdb();
    shell("printf damage | dd of=$(ls data/log/db/*.log) bs=1 seek=50 conv=notrunc status=none");
    const readFiles = () => String(shell("cksum data/REACHED data/log/db/*"));
    const before = readFiles();
    const message = expect.stringMatching(/\d\.log is damaged at byte 11\b/);
    for (const command of [["doctor"], ["export", "-"], ["recover", "--nothing-is-missing"]]) {
      const { code, stdout, stderr } = await processes.run([...command, "--data-dir", directory]);
      expect({ code, output: stdout + stderr }).toEqual({ code: 1, output: message });
    }
    await expect(issueOnRocksdb()).rejects.toMatchObject({ code: "TSO_STORAGE", message });
    expect(readFiles()).toBe(before);
  });

  test("continues after doctor, and after a release that does not update REACHED", async () => {
    const { directory, issueOnRocksdb, shell } = prepare();
    await issueOnRocksdb();
    shell("mv data/REACHED earlier");
    await issueOnRocksdb();
    shell("mv earlier data/REACHED");
    expect((await processes.run(["doctor", "--data-dir", directory])).code).toBe(0);
    expect(await issueOnRocksdb()).toBe(2n);
  });
});

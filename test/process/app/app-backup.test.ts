/** Backup and restore of a whole application. */

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { type NodeOptions, restoreBackup, startNode } from "../../../src/app/index.ts";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import type { RestoreSink, SnapshotView, StateMachine } from "../../../src/log.ts";
import { logDriver } from "../../../src/oracle/drivers/log.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { PaxosNode } from "../../../src/paxos/node/node.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import { MemoryNetwork } from "../../../src/paxos/transport/memory.ts";
import { importState } from "../../../src/recovery/import.ts";
import { OracleServer } from "../../../src/server/server.ts";
import { runInProcess } from "../../support/in-process.ts";
import { machines } from "../../support/ledger-machines.ts";
import { backupOf } from "../../support/oracle/backup.ts";
import { reservePorts } from "../../support/processes/ports.ts";

/** A hand-written machine that stores its commands, and allows only one open view. */
class Notes implements StateMachine {
  notes: Uint8Array[] = [];
  #isCaptured = false;

  apply(command: Uint8Array): Uint8Array {
    this.notes.push(new Uint8Array(command));
    return new Uint8Array();
  }

  capture(): SnapshotView {
    if (this.#isCaptured) throw new Error("a view is already open");
    this.#isCaptured = true;
    const notes = [...this.notes];
    const release = (): void => {
      this.#isCaptured = false;
    };
    return { chunks: () => notes, release };
  }

  stage(): RestoreSink {
    const notes: Uint8Array[] = [];
    const discard = (): void => undefined;
    const install = (): void => {
      this.notes = notes;
    };
    return {
      write: (note) => void notes.push(note),
      finish: () => ({ install, discard }),
      discard,
    };
  }
}

function createRoot(): (name: string) => string {
  const root = mkdtempSync(join(tmpdir(), "app-backup-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  return (name) => join(root, name);
}

async function start(options: Omit<NodeOptions, "machines">) {
  const all = { ...machines, notes: new Notes() };
  const node = await startNode({ ...options, machines: all, logger: silentLogger });
  onTestFinished(() => node.close());
  return node;
}

test("a follower's backup under load is consistent, and starts a cluster that can grow", async () => {
  const path = createRoot();
  const addresses = (await reservePorts(5)).map((port) => `127.0.0.1:${port}`);
  const peers = [1, 2, 3].map((id) => `${id}=${addresses[id - 1]}`).join();
  const old = await Promise.all(
    [1, 2, 3].map((id) => start({ directory: path(`${id}`), id, peers, init: true })),
  );
  await old[0]?.oracle.getTs();
  const leader = old.find((node) => node.status().role === "leader");
  const follower = old.find((node) => node !== leader);
  if (leader === undefined || follower === undefined) throw new Error("there is no leader");
  await leader.machines.notes.propose(Uint8Array.of(7));
  await leader.machines.ledger.issue({ order: "first" });
  let isLoading = true;
  const loads = ["a", "b", "c", "d"].map(async (name) => {
    for (let at = 0; isLoading; at++) await leader.machines.ledger.issue({ order: `${name}${at}` });
  });
  const [backup] = await Promise.all([follower.backup(path("one")), follower.backup(path("two"))]);
  isLoading = false;
  await Promise.all(loads);
  expect(backup).toMatchObject({ machines: ["ledger", "notes"] });
  const last = await leader.machines.ledger.issue({ order: "lost" });
  const timestamp = await leader.oracle.getTs();
  const epoch = leader.oracle.epoch ?? 0n;
  await Promise.all(old.map((node) => node.close()));

  const file = path("one");
  const exact = await restoreBackup({ file, directory: path("exact"), skip: 0 });
  await restoreBackup({ file, directory: path("new"), sequences: { invoices: last + 1n } });
  const first = await start({ directory: path("new"), id: 1, peers: `1=${addresses[3]}` });
  const numbers = await first.read(({ ledger }) => [...ledger.invoices.values()].map(Number));
  expect(numbers.sort((a, b) => a - b)).toEqual(
    Array.from({ length: Number(exact.sequences["invoices"]) - 1 }, (_, at) => at + 1),
  );
  expect(await first.oracle.getTs()).toBeGreaterThan(timestamp);
  expect(first.oracle.epoch).toBeGreaterThan(epoch);
  expect(first.status().clusterId).not.toBe(leader.status().clusterId);
  expect(first.status().appliedThrough).toBeGreaterThan(backup.entry);

  const joining = { through: [`${addresses[3]}`], address: `${addresses[4]}` };
  const second = await start({ directory: path("joined"), join: joining });
  expect(await second.machines.ledger.issue({ order: "first" })).toBe(1n);
  expect(await second.machines.ledger.issue({ order: "next" })).toBe(last + 1n);
  expect(await second.machines.ledger.issue({ order: "note", key: "credit" })).toBe(1n);
  expect(await second.read(({ notes }) => notes.notes)).toEqual([Uint8Array.of(7)]);
});

test("import restores all machines, and invalid requests change nothing", async () => {
  const path = createRoot();
  const file = path("backup");
  const directory = path("new");
  const node = await start({ directory: path("old"), init: true });
  await node.backup(path("earlier"));
  await node.machines.ledger.issue({ order: "a" });
  await node.backup(file);
  await expect(node.backup(file)).rejects.toMatchObject({ code: "TSO_INVALID_ARGUMENT" });
  await node.close();
  expect((await runInProcess(["snapshot", "inspect", file])).stdout).toContain("ledger, notes");

  writeFileSync(path("cut"), readFileSync(file).subarray(0, -1));
  const refused: [object, string][] = [
    [{}, "TSO_INVALID_OPTION"],
    [{ skip: -1 }, "TSO_INVALID_OPTION"],
    [{ skip: 2n ** 53n }, "TSO_INVALID_OPTION"],
    [{ skip: 1, sequence: {} }, "TSO_INVALID_OPTION"],
    [{ sequences: { invoices: 5 } }, "TSO_INVALID_OPTION"],
    [{ sequences: new Map([["invoices", 5n]]) }, "TSO_INVALID_OPTION"],
    [{ sequences: { Invoices: 5n } }, "TSO_INVALID_ARGUMENT"],
    [{ sequences: {} }, "TSO_INVALID_ARGUMENT"],
    [{ sequences: { invoices: 1n } }, "TSO_INVALID_ARGUMENT"],
    [{ skip: 1, file: path("cut") }, "TSO_WRONG_FORMAT"],
    [{ skip: 1, file: path("missing") }, "TSO_STORAGE"],
    [{ skip: 1, directory: path("old") }, "TSO_WRONG_FORMAT"],
    [{ skip: 1, directory: path("") }, "TSO_WRONG_FORMAT"],
  ];
  const before = readdirSync(path(""), { recursive: true }).sort();
  for (const [options, code] of refused) {
    await expect(restoreBackup({ file, directory, ...options })).rejects.toMatchObject({ code });
  }
  await expect(restoreBackup({ file, directory, sequences: {} })).rejects.toThrow(
    /"invoices".* specify allowUnlistedKeys/,
  );
  for (const statement of [[], ["--nothing-is-missing"]]) {
    const args = ["import", file, "--data-dir", directory, ...statement];
    expect((await runInProcess(args)).code).toBe(2);
  }
  const unused = `127.0.0.1:${await reservePorts(1)}`;
  expect(await runInProcess(["import", file, "--endpoints", unused])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("ledger, notes"),
  });
  expect(readdirSync(path(""), { recursive: true }).sort()).toEqual(before);

  const imported = await runInProcess(["import", file, "--data-dir", directory, "--skip", "10"]);
  expect(imported).toMatchObject({ code: 0, stdout: expect.stringContaining("ledger, notes") });
  const restored = await start({ directory });
  expect(await restored.machines.ledger.issue({ order: "a" })).toBe(1n);
  expect(await restored.machines.ledger.issue({ order: "b" })).toBe(12n);
  await restored.close();

  const module = fileURLToPath(new URL("../../support/ledger-machines.ts", import.meta.url));
  writeFileSync(path("next"), "key,next\ninvoices,20\n");
  const correct = ["--data-dir", directory, "--machines", module, "--sequences", path("next")];
  expect((await runInProcess(["recover", ...correct])).code).toBe(0);
  expect(await (await start({ directory })).machines.ledger.issue({ order: "c" })).toBe(20n);
});

test.each([true, false])(
  "a hand-assembled node refuses a backup that would lack its other machines (logStatus: %s)",
  async (hasStatus) => {
    const path = createRoot();
    const oracle = new OracleMachine();
    await using log = await PaxosNode.start({
      storage: await openWal({ directory: path("data"), node: 1 }),
      transport: new MemoryNetwork().transport("node:1"),
      machine: envelope({ oracle, notes: new Notes() }),
      peers: "1=node:1",
      init: true,
    });
    const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
    const logStatus = hasStatus ? () => log.status() : undefined;
    await using server = await OracleServer.start({ driver, logStatus, listen: "127.0.0.1:0" });
    const endpoints = ["--endpoints", `${server.address}`];
    expect(await runInProcess(["backup", path("file"), ...endpoints])).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/notes.*startNode/),
    });
    expect(readdirSync(path(""))).toEqual(["data"]);
  },
);

test("restoreBackup refuses a file that contains only an oracle", async () => {
  const path = createRoot();
  writeFileSync(path("file"), await backupOf(new OracleTables(), Date.now()));
  await expect(
    restoreBackup({ file: path("file"), directory: path("new"), skip: 1 }),
  ).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT" });
  expect(existsSync(path("new"))).toBe(false);
});

test("tsoracle backup copies all machines, in several parts", async () => {
  const path = createRoot();
  const node = await start({
    directory: path("old"),
    init: true,
    oracle: { listen: "127.0.0.1:0" },
  });
  await node.machines.ledger.issue({ order: "a" });
  for (let at = 0; at < 12; at++) {
    await node.machines.notes.propose(new Uint8Array(250_000).fill(at));
  }
  const file = path("backup");
  const directory = path("new");
  const { stdout } = await runInProcess([
    "backup",
    file,
    "--endpoints",
    `${node.server.address}`,
    "--json",
  ]);
  expect(JSON.parse(stdout)).toMatchObject({ sequences: 1, machines: ["ledger", "notes"] });
  const before = await node.read(({ notes }) => Buffer.concat(notes.notes));
  await node.close();

  await restoreBackup({ file, directory, sequences: { invoices: 2n } });
  const restored = await start({ directory });
  expect(await restored.machines.ledger.issue({ order: "b" })).toBe(2n);
  expect(await restored.read(({ notes }) => before.equals(Buffer.concat(notes.notes)))).toBe(true);
});

test("rows are streamed from the file, and are not mixed with those of a replacement", async () => {
  const path = createRoot();
  const file = path("backup");
  const directory = path("new");
  const node = await start({ directory: path("old"), init: true });
  for (const order of ["a", "b"]) {
    await node.machines.ledger.issue({ order });
    await node.backup(path(order));
  }
  await node.close();
  const original = readFileSync(path("a"));
  const since = { skip: 1, leaseTtlCeiling: 1, windowAhead: 1 };
  for (const replacement of [readFileSync(path("b")), original.subarray(0, 100)]) {
    writeFileSync(file, original);
    const read = async (onChunk: (chunk: Uint8Array) => void): Promise<void> => {
      onChunk(original);
      writeFileSync(file, replacement);
    };
    await expect(
      importState({ directory }, { name: file, path: file, read }, since),
    ).rejects.toThrow("changed while machine ledger");
    await expect(start({ directory, init: true })).rejects.toThrow(/complete/i);
  }
  await restoreBackup({ file: path("b"), directory, skip: 1 });
  expect(await (await start({ directory })).machines.ledger.issue({ order: "b" })).toBe(2n);
});

test.each([
  [undefined, 1_000_000],
  [{ maxLeases: 20_000, maxKeys: undefined }, 1_000_000],
  [{ maxKeys: 2 }, 2],
])(
  "with the limits %o, new, full and restored data allow %i sequences",
  async (limits, maxKeys) => {
    const path = createRoot();
    const old = await start({
      directory: path("full"),
      init: true,
      oracle: { limits: { maxKeys: 1 } },
    });
    await old.machines.ledger.issue({ order: "a" });
    for (const options of [{}, { claim: "a" }]) {
      await expect(old.oracle.getSeq("b", 1, options)).rejects.toThrow(
        "raise it with oracle.limits.maxKeys",
      );
    }
    await old.backup(path("backup"));
    await old.close();
    await restoreBackup({ file: path("backup"), directory: path("restored"), skip: 0 });
    for (const name of ["new", "full", "restored"]) {
      const node = await start({ directory: path(name), init: name === "new", oracle: { limits } });
      expect(await node.machines.ledger.issue({ order: "b", key: "b" })).toBe(1n);
      expect(node.server.serving.view.limits?.maxKeys).toBe(maxKeys);
    }
  },
);

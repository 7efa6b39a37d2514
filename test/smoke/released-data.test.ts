/**
 * Every later build opens the data that earlier releases have stored, and grants nothing again.
 * `test/fixtures/released/README.md` says which release wrote each fixture.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, describe, expect, test } from "vitest";
import { restoreBackup, startNode } from "../../src/app/index.ts";
import { openImport } from "../../src/cli/io/input-files.ts";
import { writeOutput } from "../../src/cli/io/output-files.ts";
import { OracleClient } from "../../src/client/index.ts";
import { channel } from "../../src/envelope/channel.ts";
import { envelope } from "../../src/envelope/envelope.ts";
import { silentLogger } from "../../src/lib/base/logger.ts";
import type { ConsensusDriver } from "../../src/oracle/driver.ts";
import { fileDriver } from "../../src/oracle/drivers/file.ts";
import { logDriver } from "../../src/oracle/drivers/log.ts";
import { exportBytes } from "../../src/oracle/portable.ts";
import { OracleMachine } from "../../src/oracle/rules/machine.ts";
import { PaxosNode } from "../../src/paxos/node/node.ts";
import { openWal } from "../../src/paxos/storage/wal.ts";
import { MemoryNetwork } from "../../src/paxos/transport/memory.ts";
import { importState } from "../../src/recovery/import.ts";
import { readStopped } from "../../src/recovery/state/location.ts";
import { OracleServer, type OracleServerOptions } from "../../src/server/index.ts";
import { unpack } from "../support/disk/unpack.ts";
import { grantedSince } from "../support/granted-since.ts";
import { ledger, readInvoices } from "../support/host-log/defined-ledger.ts";

const FIXTURES = fileURLToPath(new URL("../fixtures/released/", import.meta.url));
const RELEASED = join(FIXTURES, "oracle-1");
/** The last timestamp that a client of each has received. */
const LAST_TIMESTAMP = { single: 471233474356838400n, cluster: 471233476164583424n };
/** What each sequence had to grant next. */
const NEXT = { invoices: 42n, "Rechnungen/2026 Köln": 7n, ledger: 9007199254740994n };

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).reverse()) await clean();
});

function unpacked(name: string, folder = RELEASED): string {
  const directory = emptyDirectory();
  unpack(join(folder, `${name}.tar.gz`), directory);
  return join(directory, name);
}

function emptyDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "released-"));
  cleanups.push(() => rmSync(directory, { recursive: true }));
  return directory;
}

async function endpointOf(
  driver: ConsensusDriver,
  limits?: OracleServerOptions["limits"],
): Promise<string> {
  const server = await OracleServer.start({
    driver,
    listen: "127.0.0.1:0",
    heartbeatMs: 0,
    limits,
  });
  cleanups.push(() => server.close({ graceMs: 0 }));
  return server.address ?? "";
}

async function expectContinues(
  endpoints: readonly string[],
  lastTimestamp: bigint,
  nextValues: Readonly<Record<string, bigint>> = NEXT,
): Promise<void> {
  const client = OracleClient.connect(endpoints, { deadlineMs: 60_000 });
  cleanups.push(() => client.close());
  expect(await client.getTs()).toBeGreaterThan(lastTimestamp);
  for (const [key, next] of Object.entries(nextValues)) {
    expect(await client.getSeq(key), key).toMatchObject({ start: next, count: 1 });
  }
}

const COMPLETE = grantedSince({ nothingIsMissing: true });

test("reads the directory of a single server", async () => {
  const driver = await fileDriver({ directory: unpacked("single"), create: false });
  cleanups.push(() => driver.close());
  await expectContinues([await endpointOf(driver)], LAST_TIMESTAMP.single);
});

test("reads the directory of a single server that has claims", async () => {
  const directory = unpacked("single", join(FIXTURES, "claims-3"));
  const driver = await fileDriver({ directory, create: false });
  cleanups.push(() => driver.close());
  const client = OracleClient.connect(await endpointOf(driver), { deadlineMs: 60_000 });
  cleanups.push(() => client.close());
  expect(await client.getSeq("invoices", 2, { claim: "order-1" })).toMatchObject({ start: 0n });
  expect(await client.getSeq("invoices", 1, { claim: "order-2" })).toMatchObject({ start: 3n });
  expect(await client.getSeq("invoices")).toMatchObject({ start: 4n });
});

test("reads an exported state", async () => {
  const directory = join(emptyDirectory(), "new");
  await importState({ directory }, await openImport(join(RELEASED, "oracle.export")), COMPLETE);
  const driver = await fileDriver({ directory, create: false });
  cleanups.push(() => driver.close());
  await expectContinues([await endpointOf(driver)], LAST_TIMESTAMP.single);
});

test("reads a backup of a running cluster", async () => {
  const directory = join(emptyDirectory(), "new");
  const file = join(FIXTURES, "backup-2", "oracle.backup");
  const flags = { skip: 10, leaseTtlCeiling: 300_000, windowAhead: 3_000 };
  await importState({ directory }, await openImport(file), flags);
  const driver = await fileDriver({ directory, create: false });
  cleanups.push(() => driver.close());
  await expectContinues([await endpointOf(driver)], 471354760010661888n, {
    invoices: 52n,
    "Rechnungen/2026 Köln": 17n,
  });
});

test("reads the receipt of a takeover", async () => {
  const directory = join(emptyDirectory(), "new");
  await importState(
    { directory },
    await openImport(join(FIXTURES, "takeover-1", "takeover.receipt")),
  );
  const driver = await fileDriver({ directory, create: false });
  cleanups.push(() => driver.close());
  await expectContinues([await endpointOf(driver)], 1_798_075_774_108n << 18n, {
    invoices: 42n,
    "Rechnungen/2026 Köln": 7n,
  });
});

test("reads the directories of a cluster's three nodes", async () => {
  const directory = unpacked("cluster");
  const network = new MemoryNetwork();
  // the addresses that the cluster was formed with; here they are only names
  const peers = [1, 2, 3].map((id) => ({ id, address: `127.0.0.1:${21_100 + id}` }));
  const endpoints = await Promise.all(
    peers.map(async ({ id, address }) => {
      const machine = new OracleMachine();
      const node = await PaxosNode.start({
        storage: await openWal({ directory: join(directory, `${id}`), node: id }),
        machine: envelope({ oracle: machine }),
        peers,
        transport: network.transport(address),
      });
      cleanups.push(() => node.close());
      const driver = logDriver({ log: channel(node, "oracle"), machine });
      cleanups.push(() => driver.close());
      return endpointOf(driver);
    }),
  );
  await expectContinues(endpoints, LAST_TIMESTAMP.cluster);
});

test("moves the state of one node of a cluster to a single server", async () => {
  const exported = join(emptyDirectory(), "oracle.export");
  const { tables, stopped } = await readStopped({ directory: join(unpacked("cluster"), "2") });
  await writeOutput(exported, exportBytes(tables, Date.now()));
  expect(stopped).toMatchObject({ through: 11, undecided: 0 });
  const directory = join(emptyDirectory(), "new");
  await importState({ directory }, await openImport(exported), COMPLETE);
  const driver = await fileDriver({ directory, create: false });
  cleanups.push(() => driver.close());
  await expectContinues([await endpointOf(driver)], LAST_TIMESTAMP.cluster);
});

test("reads the directory of a node whose limits were raised and whose address was changed", async () => {
  const directory = unpacked("node", join(FIXTURES, "addresses-1"));
  const storage = await openWal({ directory, node: 1 });
  const machine = new OracleMachine();
  const node = await PaxosNode.start({
    storage,
    machine: envelope({ oracle: machine }),
    peers: "1=127.0.0.1:35000", // not used: the directory knows better
    transport: new MemoryNetwork().transport("one"),
  });
  cleanups.push(() => node.close());
  const driver = logDriver({ log: channel(node, "oracle"), machine });
  cleanups.push(() => driver.close());
  const next = { invoices: 43n, orders: 1n };
  await expectContinues([await endpointOf(driver)], 471349381549522944n, next);
  expect(machine.state.limits?.maxKeys).toBe(20_000);
  expect(node.status().members).toMatchObject([{ id: 1, address: "127.0.0.1:37439" }]);
});

test("reads a node's snapshot and log, and raises the limit that they store", async () => {
  const driver = await driverOfLoneNode(unpacked("node"), "1=127.0.0.1:21199");
  cleanups.push(() => driver.close());
  const endpoint = await endpointOf(driver, { maxKeys: 3 });
  await expect.poll(() => driver.view().limits?.maxKeys).toBe(3);
  await expectContinues([endpoint], 471635227478589440n, { invoices: 42n, orders: 7n, third: 0n });
  await using client = OracleClient.connect(endpoint, { deadlineMs: 60_000 });
  await expect(client.getSeq("fourth")).rejects.toThrow("cap 3 reached");
});

test("reads a node's claims and fencing tokens", async () => {
  const directory = unpacked("node", join(FIXTURES, "0.9.0"));
  const driver = await driverOfLoneNode(directory, "1=127.0.0.1:21199");
  cleanups.push(() => driver.close());
  const endpoint = await endpointOf(driver);
  await using client = OracleClient.connect(endpoint, { deadlineMs: 60_000 });
  for (let start = 0n; start < 42n; start++) {
    expect(await client.getSeq("invoices", 1, { claim: `order-${start}` })).toMatchObject({
      start,
    });
  }
  const token = await client.withLease("worker", { ifHeld: "wait" }, (lease) => lease.token);
  expect(token).toBeGreaterThan(1799145625543n);
  await expectContinues([endpoint], 471635228248244224n, { invoices: 42n, orders: 7n });
});

test.each(["0.2.0", "0.3.0", "0.9.0"])(
  "reads an application's directory from %s",
  async (folder) => {
    const directory = unpacked("application", join(FIXTURES, folder));
    await using node = await startNode({ directory, machines: { ledger }, logger: silentLogger });
    expect(await node.machines.ledger.issue("order-65", { deadlineMs: 60_000 })).toBe(65n);
    expect(await readInvoices(node)).toEqual(
      Array.from({ length: 65 }, (_, index) => `${index + 1} order-${index + 1}`),
    );
    expect(node.status().problems).toEqual([]);
  },
);

describe.each([
  { folder: "0.11.0", token: 1799523087761n, timestamp: 471734177804845056n },
  { folder: "0.12.0", token: 1799523090915n, timestamp: 471734178669133824n, hasClaims: true },
])("an application of $folder", ({ folder, token, timestamp, hasClaims }) => {
  async function continueFrom(directory: string, archive: string) {
    const options = { machines: { ledger }, logger: silentLogger, deadlineMs: 60_000 };
    const node = await startNode({ ...options, directory, archive: { directory: archive } });
    cleanups.push(() => node.close());
    const { issue } = node.machines.ledger;
    expect(await issue("order-65")).toBe(65n);
    if (hasClaims) expect(await issue("order-64", { claim: "order-64" })).toBe(64n);
    expect(await readInvoices(node)).toEqual(
      Array.from({ length: 65 }, (_, index) => `${index + 1} order-${index + 1}`),
    );
    expect(await node.oracle.getTs()).toBeGreaterThan(timestamp);
    return node;
  }

  test("keeps its rows, claims, fencing tokens and the position of its consumer", async () => {
    const directory = unpacked("application", join(FIXTURES, folder));
    const node = await continueFrom(directory, join(directory, "../archive"));
    expect(await node.oracle.getSeq("tickets")).toMatchObject({ start: 3n });
    expect(await node.oracle.getSeq("tickets", 3, { claim: "a" })).toMatchObject({ start: 0n });
    expect(await node.oracle.withLease("worker", (lease) => lease.token)).toBeGreaterThan(token);
    const published: unknown[] = [];
    node.consume("ledger", "publisher", ({ writes }) => void published.push(writes[0]?.key), {
      from: "start",
    });
    const unpublished = Array.from({ length: 55 }, (_, index) => BigInt(index + 11));
    await expect.poll(() => published).toEqual(unpublished);
  });

  test("is restored from its archive", async () => {
    const archive = join(unpacked("application", join(FIXTURES, folder)), "../archive");
    const directory = join(emptyDirectory(), "restored");
    await restoreBackup({ archive, directory, sequences: { invoices: 65n, tickets: 3n } });
    await continueFrom(directory, archive);
  });
});

const SINCE_MS = 1_798_156_800_000;

test.each([
  { folder: "claims-4", name: "single", dates: [] },
  { folder: "claims-4", name: "node", port: 45647, dates: [] },
  { folder: "claims-5", name: "single", dates: [SINCE_MS, SINCE_MS + 2] },
  { folder: "claims-5", name: "node", port: 44079, dates: [SINCE_MS, SINCE_MS + 2] },
  { folder: "claims-6", name: "single", word: "pièce", dates: [SINCE_MS, SINCE_MS + 2] },
  { folder: "claims-6", name: "node", word: "pièce", port: 37351, dates: [SINCE_MS, SINCE_MS + 2] },
])("reads batched claims from $folder: $name", async (fixture) => {
  const { folder, name, word = "order", port, dates } = fixture;
  const directory = unpacked(name, join(FIXTURES, folder));
  const driver =
    port === undefined
      ? await fileDriver({ directory, create: false })
      : await driverOfLoneNode(directory, `1=127.0.0.1:${port}`);
  cleanups.push(() => driver.close());
  const client = OracleClient.connect(await endpointOf(driver), { deadlineMs: 60_000 });
  cleanups.push(() => client.close());
  const starts = [];
  for (const claim of [`${word}-1`, `${word}-100`, `${word}-99`, "first", `${word}-10`]) {
    starts.push((await client.getSeq("invoices", 2, { claim })).start);
  }
  expect(starts).toEqual([6n, 4n, 2n, 0n, 8n]);
  const kept = [...(driver.view().claims?.claims() ?? [])];
  expect(kept.flatMap(({ sinceMs }) => sinceMs ?? [])).toEqual(dates);
});

async function driverOfLoneNode(directory: string, peers: string): Promise<ConsensusDriver> {
  const machine = new OracleMachine();
  const node = await PaxosNode.start({
    storage: await openWal({ directory, node: 1 }),
    machine: envelope({ oracle: machine }),
    peers,
    transport: new MemoryNetwork().transport("one"),
  });
  cleanups.push(() => node.close());
  return logDriver({ log: channel(node, "oracle"), machine });
}

/** Inputs that fuzz targets have found, each with what must become of it. */
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { envelope } from "../../src/envelope/envelope.ts";
import { encodeUtf8 } from "../../src/lib/base/encoding/bytes.ts";
import { EPOCH_ZERO, epochFromParts } from "../../src/lib/base/epoch.ts";
import { entryCodec } from "../../src/machine/entries.ts";
import { restoreChunk } from "../../src/machine/snapshot.ts";
import { createState } from "../../src/machine/state.ts";
import { decodeWrites } from "../../src/machine/tables/writes.ts";
import { MOVED_TO, readMove } from "../../src/oracle/drivers/moved.ts";
import { OracleMachine } from "../../src/oracle/rules/machine.ts";
import { OracleTables } from "../../src/oracle/rules/state.ts";
import { decodeOp } from "../../src/paxos/storage/log-ops.ts";
import { readNewAddresses } from "../../src/paxos/storage/new-addresses.ts";
import { encodeBackup, StateFileReader } from "../../src/recovery/backup-file.ts";
import { readReceipt } from "../../src/recovery/rust/takeover-receipt.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import {
  AppReplica,
  createBatch,
  INPUTS,
  NOW_MS,
  toEntry,
  toParts,
} from "../support/app-replica.ts";
import { fromHex } from "../support/decoding.ts";
import { at, chunksOf } from "../support/oracle/oracle-life.ts";

test("a command of a later release stops an envelope, and leaves its channel unused", () => {
  const node = envelope({ oracle: new OracleMachine() });
  const before = chunksOf(node.capture());
  const entry = "92649192c4066f7261636c65c4129233920492c0919192c4067265636f726408";
  expect(() => node.apply(fromHex(entry), at(EPOCH_ZERO))).toThrow("has format 51");
  expect(chunksOf(node.capture())).toEqual(before);
});

test.each([
  ["truncates after 2^53", "0100000000000000ffffffffffffcb43ffffffffffffffff"],
  [
    "installs a round after 2^53",
    `0300000001000000${"01".padEnd(16, "0")}${"f".repeat(16)}00000000`,
  ],
])("an operation of the log that %s is refused", (_, hex) => {
  expect(() => decodeOp(fromHex(hex))).toThrow("TSO_WRONG_FORMAT: a log operation has the value");
});

test.each(["\ufffd=10.0.0.1:7000", "1", "0=10.0.0.1:7000", "1=10.0.0.1:7000,"])(
  "new addresses with the member %j are damaged, despite a valid checksum",
  async (members) => {
    const body = `tsoracle addresses, format 1, cluster ${"c1".repeat(16)}, configuration 12, members ${members}`;
    const line = `${body}, checksum ${crc32(body).toString(16).padStart(8, "0")}\n`;
    const disk = Object.assign(new FaultyDisk(), { read: async () => encodeUtf8(line) });
    await expect(readNewAddresses(disk, "/data")).rejects.toThrow("TSO_STORAGE: /data/ADDRESSES");
  },
);

test.each(["5", "null", '""', '"\\ud800"'])(
  "a receipt of a takeover with the key %s is refused",
  async (key) => {
    const directory = mkdtempSync(join(tmpdir(), "receipt-"));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const path = join(directory, "receipt");
    const lines = `tsoracle takeover, format 1\n{"sequence":${key},"next":"42"}\n{"highWaterMs":"1","epoch":"7"}\n`;
    const sha256 = createHash("sha256").update(lines).digest("hex");
    writeFileSync(path, `${lines}{"sha256":"${sha256}"}\n`);
    await expect(readReceipt(path)).rejects.toThrow(
      /line 2 cannot be used: .* is not a valid sequence key/,
    );
  },
);

test("a record of a move whose path is not valid text is damaged, despite a valid checksum", async () => {
  const body = `tsoracle moved, format 1, cluster ${"c1".repeat(16)}, node 1, from "/a\u0002", to "/b"`;
  const line = `${body}, checksum ${crc32(body).toString(16).padStart(8, "0")}\n`;
  const disk = Object.assign(new FaultyDisk(), { read: async () => encodeUtf8(line) });
  await expect(readMove(disk, "/data", MOVED_TO)).rejects.toThrow("is damaged");
});

test.each([
  ["has bytes after its end", "c4020102"],
  ["is null", "c401c0"],
])("a machine's snapshot with a key that %s is rejected as malformed", (_, key) => {
  const restore = (hex: string) =>
    restoreChunk(createState(), fromHex(`9201920492c406746f74616c739192${hex}c40103`));
  expect(() => restore("c40101")).not.toThrow();
  expect(() => restore(key)).toThrow(/TSO_WRONG_FORMAT: .* table totals/);
});

test("an entry whose timestamps exceed 64 bits is rejected before its first call runs", () => {
  const replica = new AppReplica();
  const { hash } = replica.machine.state;
  const entry = entryCodec.encode(toEntry(createBatch(100, INPUTS)));
  entry.set(fromHex("cfffffffffffffffff"), entry.length - 9);
  expect(() => replica.apply(entry)).toThrow("TSO_WRONG_FORMAT");
  expect(replica.machine.state.hash).toBe(hash);
});

test.each([
  ["entry 9007199254740991", Number.MAX_SAFE_INTEGER, 1n],
  ["round 18446744073709551615", 1, 2n ** 64n - 1n],
])("a backup at %s is rejected, because no log can continue it", async (found, entry, round) => {
  const replica = new AppReplica();
  const tables = new OracleTables();
  const reader = new StateFileReader({ keepsMachines: true });
  tables.change({ type: "fence", fence: epochFromParts(round, 0n) });
  const snapshot = envelope({ oracle: new OracleMachine(tables), ledger: replica.machine });
  const head = { exportedAtMs: NOW_MS, entry, clusterId: "" };
  for await (const bytes of encodeBackup(head, snapshot.capture().chunks())) reader.push(bytes);
  expect(() => reader.finish()).toThrow(`TSO_WRONG_FORMAT: the backup is at ${found}`);
});

test("a truncated round is rejected, and changes nothing", () => {
  const replica = new AppReplica();
  const before = replica.snapshot();
  const round = replica.run(createBatch(100, INPUTS.slice(0, 1)));
  for (let length = 0; length < round.length; length++) {
    for (const part of toParts(round.subarray(0, length))) {
      expect(() => replica.apply(part)).toThrow("TSO_WRONG_FORMAT");
    }
  }
  expect(replica.snapshot()).toEqual(before);
});

test("a round that repeats an applied call is rejected", () => {
  const replica = new AppReplica();
  const round = replica.run(createBatch(100, INPUTS.slice(-1)));
  for (const part of toParts(round)) replica.apply(part);
  for (const part of toParts(round, 1, 1)) {
    expect(() => replica.apply(part)).toThrow(/TSO_WRONG_FORMAT: .* call 100/);
  }
});

test.each([
  ["half a header", "010001", "truncated"],
  ["half a row", "010001000002740101", "truncated"],
  ["no key", "0100000000017401", "key"],
  ["null as its key", "01000100000174c001", "key"],
])("a write with %s is rejected", (_, hex, reason) => {
  expect([...decodeWrites(fromHex("010001000001740101"))]).toEqual([
    { table: "t", key: 1, row: "\x01" },
  ]);
  expect(() => [...decodeWrites(fromHex(hex))]).toThrow(
    new RegExp(`TSO_WRONG_FORMAT: .*${reason}`),
  );
});

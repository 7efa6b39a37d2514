/**
 * The bytes of what nodes send each other, keep on their disks, and write into files that people
 * keep: a file in `test/fixtures/formats` for each format, in hex or as text. Those of the oracle's
 * commands, outcomes and changes, of the log's messages and entries, and of a journal's frames are
 * in the tests of their codecs: `codec.test.ts`, `claim-codec.test.ts`, `frame.test.ts`.
 *
 * `FREEZE=NAME npx vitest run test/unit/formats.test.ts` writes the file of an unreleased format.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { messageCodec, releaseCodec } from "../../src/app/members/messages.ts";
import { fenceCodec, Keys, leaderCodec } from "../../src/backends/stores/etcd/keys.ts";
import { headCodec } from "../../src/backends/stores/shared/head.ts";
import { encodeItem } from "../../src/backends/stores/shared/items.ts";
import { readLostRequest, textOf } from "../../src/client/sequences/lost-request.ts";
import { encodeEffectsFrame, frameCodec } from "../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../src/lib/base/epoch.ts";
import { type NodeId, slot } from "../../src/lib/base/ids.ts";
import { applyCatalog, applyCommand } from "../../src/machine/apply.ts";
import { decodeValue, encodeValue } from "../../src/machine/encoding/values.ts";
import { entryCodec } from "../../src/machine/entries.ts";
import { formatCursor, itemCodec, parseCursor } from "../../src/machine/feed.ts";
import { EMPTY_ROUND, roundCodec } from "../../src/machine/round.ts";
import type { CallResult } from "../../src/machine/sessions/call-sessions.ts";
import { encodeState, restoreChunk } from "../../src/machine/snapshot.ts";
import { createState, type MachineState, openRows } from "../../src/machine/state.ts";
import { SEQUENCES_TABLE } from "../../src/machine/tables/catalog.ts";
import { toIndexSpec } from "../../src/machine/tables/index-view.ts";
import { toStoredRow } from "../../src/machine/tables/rows.ts";
import { decodeWrites, type Write, WriteSet } from "../../src/machine/tables/writes.ts";
import { baseFrameOf, frameOf, imageCodec } from "../../src/oracle/drivers/file-ops.ts";
import { MOVED_TO, readMove, writeMove } from "../../src/oracle/drivers/moved.ts";
import { exportBytes } from "../../src/oracle/portable.ts";
import { DEFAULT_LIMITS } from "../../src/oracle/rules/limits.ts";
import { snapshotChunks, snapshotReader } from "../../src/oracle/rules/snapshot.ts";
import { type OracleChange, OracleTables } from "../../src/oracle/rules/state.ts";
import type { Configuration } from "../../src/paxos/core/model/configuration.ts";
import type { Image } from "../../src/paxos/core/model/image.ts";
import { charterCodec } from "../../src/paxos/forming/charter.ts";
import { formingCodec } from "../../src/paxos/forming/messages.ts";
import { answerCodec, questionCodec } from "../../src/paxos/joining/messages.ts";
import { readEngine, writeEngine } from "../../src/paxos/storage/directory.ts";
import { stateCodec } from "../../src/paxos/storage/journal-reader.ts";
import { decodeOp, encodeOp } from "../../src/paxos/storage/log-ops.ts";
import { readNewAddresses, writeNewAddresses } from "../../src/paxos/storage/new-addresses.ts";
import { diskStateCodec, keyOf } from "../../src/paxos/storage/rocksdb/reader.ts";
import { encodeMeta, readMeta } from "../../src/paxos/storage/snapshot-metas.ts";
import {
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "../../src/paxos/transport/frames.ts";
import type { PeerIdentity } from "../../src/paxos/transport/transport.ts";
import { sequenceLine } from "../../src/recovery/lists/lines.ts";
import { readSequenceLines } from "../../src/recovery/lists/reader.ts";
import { Receipt, readReceipt } from "../../src/recovery/rust/takeover-receipt.ts";
import { fromHex, toHex } from "../support/decoding.ts";
import {
  CLUSTER,
  codecRows,
  concatenateChunks,
  file,
  MS,
  type Row,
  type Rows,
  readExport,
  receiptPath,
  replayed,
  rows,
  snapshotWithTally,
  stateIn,
  tablesOf,
  tallyIn,
  textIn,
} from "../support/formats.ts";
import { backupOf } from "../support/oracle/backup.ts";
import { unbuffered } from "../support/oracle/oracle-life.ts";

const CHANGED =
  "released builds read and write the frozen form: leave it as it is, and give the new one a format " +
  'number of its own, with a row here and in "Stored formats" of docs/internals/storage.md';

const ONE = 1 as NodeId;
const TWO = 2 as NodeId;
const DISK_1 = "d1".repeat(16);
const DISK_2 = "d2".repeat(16);
const low = { round: 1, prio: 0, node: ONE };
const high = { round: 2 ** 40, prio: 3, node: TWO };

const founder = { id: ONE, storageId: DISK_1, address: "a:1" };
const charter = { clusterId: CLUSTER, founders: [founder] };
const configuration: Configuration = {
  version: 1,
  slot: slot(1),
  members: [{ ...founder, role: "voter", prio: 0 }],
  nextNodeId: TWO,
};
const image: Image = {
  promised: high,
  accepted: low,
  last: slot(8),
  lastOrigin: low,
  lastChain: 9,
  decidedThrough: slot(6),
  configuration,
  cut: 1,
  compactedThrough: slot(4),
  compactedOrigin: low,
  compactedChain: 7,
};
const peerIdentity: PeerIdentity = {
  node: TWO,
  storageId: DISK_2,
  boot: 7,
  nonce: 99,
  clusterId: CLUSTER,
  channels: ["oracle"],
  formats: [1, 2, 3],
  address: "b:1",
  endpoint: "b:2",
};

const STATE: readonly OracleChange[] = [
  { type: "limits", limits: DEFAULT_LIMITS },
  { type: "clock", clock: MS },
  { type: "high-water", highWater: MS + 9 },
  { type: "fence", fence: epoch(2n ** 64n + 3n) },
  { type: "sequence", key: "é", first: 1n, next: 2n ** 64n - 1n },
  {
    type: "lease",
    lease: {
      id: MS,
      holder: Uint8Array.of(0, 255),
      holderEpoch: 3n,
      ttlMs: 5_000,
      bound: MS + 9,
      expiresAtMs: MS + 5_000,
      supersededBy: 4n,
    },
  },
];
const CLAIM: OracleChange = {
  type: "claim",
  key: "é",
  name: "order/1",
  claim: { first: 1n, count: 2, atMs: MS, sinceMs: MS - 1 },
};
const SETTINGS: OracleChange = {
  type: "claim-settings",
  settings: { maxClaims: 10, retentionMs: 0, maxSessions: 5 },
  undatedUntilMs: 4,
};

const REUSE: OracleChange = { type: "reuse", reuseMs: 100 };

function encodeFirstChunk(changes: readonly OracleChange[]): Uint8Array {
  const [first = new Uint8Array()] = snapshotChunks(changes);
  return first;
}

function decodeFirstChunk(chunk: Uint8Array): readonly OracleChange[] {
  const changes: OracleChange[] = [];
  snapshotReader((change) => changes.push(change)).write(chunk);
  return changes;
}

const keys = new Keys("/tsoracle/");
const keyedBy = (change: OracleChange): Uint8Array => keys.keyOf(change) ?? new Uint8Array();

const STORED_HEADS = codecRows(headCodec, {
  head: { reign: 3n, commit: 5, ended: [{ reign: 2n, commit: 4 }], changes: STATE.slice(0, 4) },
  "head with claims": { reign: 3n, commit: 5, ended: [], changes: [SETTINGS] },
});

function itemRows(changes: readonly OracleChange[]): Rows {
  return Object.fromEntries(
    changes.flatMap((change) => {
      const key = Buffer.from(keyedBy(change));
      const read = (value: Uint8Array) => keys.itemIn({ key, value });
      return Object.entries(rows(encodeItem, read, { [`value of a ${change.type}`]: change }));
    }),
  );
}

/** A store's values of earlier releases are only read, so their frozen form stands in for a writer. */
function withoutChecksums(format: string, all: Rows): Rows {
  return Object.fromEntries(
    Object.entries(all).map(([name, row]) => [
      name,
      { ...row, write: () => fromHex(frozenIn(format)[name] ?? "") },
    ]),
  );
}

const session = { disk: DISK_1, boot: 2, nonce: 99 };
const batch = {
  session,
  waitingFrom: 3,
  after: 4,
  calls: [{ serial: 5, command: "issue", input: Uint8Array.of(1) }],
};
const active = { version: 2, commands: ["issue"] };
const checks = [{ slot: 9, hash: 0xffff_fffe }];
const response = { nonce: 99, id: 7, message: Uint8Array.of(1) };

function chunksOfMachine(): Uint8Array[] {
  const state = { ...createState(), active, checks, migratedAt: 4, hash: 5, numbersHash: 6 };
  const failed = { type: "failed", code: "TSO_COMMAND_FAILED", detail: "é" } as const;
  const results = new Map<number, CallResult>([
    [4, failed],
    [5, { type: "returned", value: Uint8Array.of(1) }],
  ] as const);
  state.sessions.set(DISK_1, { id: session, applied: 5, results });
  openRows(state, "invoices").set(["é", 1n, 1.5], toStoredRow(encodeValue("a row", "é")));
  return [...encodeState(state)];
}

function encodeWrites(writes: readonly Write[]): Uint8Array {
  const set = new WriteSet(() => 0);
  for (const { table, key, row } of writes) set.write(table, key, row);
  return new Uint8Array(set.encode());
}

function restoreMachine(frozen: Uint8Array) {
  const state = createState();
  for (const chunk of decodeValue(frozen) as Uint8Array[]) restoreChunk(state, chunk);
  return state;
}

const WRITES: readonly Write[] = [
  { table: "invoices", key: ["é", 1n], row: toStoredRow(encodeValue("a row", "é")) },
  { table: "drafts", key: 7, row: undefined },
];
const writes = encodeWrites(WRITES);
const call = {
  command: "issue",
  timestamp: 2n ** 60n,
  numbers: [{ key: "é", start: 2n, count: 3 }],
};

const index = toIndexSpec("invoices", "byDue", { fields: ["é", "due", "isPaid"], unique: true });
const feed = { seed: 0xffff_fffe, retentionBytes: 300 };

/** Every replica derives these rows, so the entries, the hashes and the trimming are a format too. */
function chunksOfDerivedRows(): Uint8Array[] {
  const state = createState();
  applyCatalog(state, { indexes: [index], feed });
  const row = toStoredRow(encodeValue("a row", { é: "é", due: new Date(MS), isPaid: true }));
  const writes = encodeWrites([{ table: "invoices", key: ["é", 1n], row }]);
  for (const nowMs of [7, 8]) applyCommand(state, { ...call, nowMs, writes });
  state.tables.delete(SEQUENCES_TABLE);
  return [...encodeState(state)];
}

function chunksOfReservation(): Uint8Array[] {
  const state = createState();
  applyCommand(state, { ...call, nowMs: 7, writes: new Uint8Array() });
  return [...encodeState(state)];
}

const FORMATS: Readonly<Record<string, Rows>> = {
  effects: {
    ...rows(encodeEffectsFrame, frameCodec.decode, {
      envelope: [{ channel: "ledger", command: Uint8Array.of(1) }],
    }),
    ...codecRows(entryCodec, {
      part: { type: "effects", base: 7, index: 2, isLast: true, bytes: Uint8Array.of(1) },
    }),
    ...rows(encodeWrites, (frozen) => [...decodeWrites(frozen)], { writes: WRITES }),
    ...codecRows(roundCodec, {
      switch: EMPTY_ROUND,
      catalog: {
        ...EMPTY_ROUND,
        catalog: {
          indexes: [index, { ...index, build: { through: Uint8Array.of(1), problem: "é" } }],
          feed,
        },
      },
      activation: { ...EMPTY_ROUND, activation: { to: active } },
      migration: {
        ...EMPTY_ROUND,
        activation: { to: active, migration: { tables: ["invoices"], writes } },
      },
      calls: {
        sequences: [
          { key: "é", before: { first: 1n, next: 2n }, after: { first: 1n, next: 5n } },
          { key: "absent" },
        ],
        batches: [
          {
            session,
            waitingFrom: 3,
            calls: [
              {
                ...call,
                serial: 4,
                nowMs: 7,
                isRepeatable: true,
                writes: new Uint8Array(),
                result: {
                  type: "failed",
                  code: "TSO_COMMAND_REFUSED",
                  detail: "é",
                  refusal: Uint8Array.of(128),
                },
              },
              {
                ...call,
                serial: 5,
                nowMs: 8,
                isRepeatable: false,
                writes,
                result: { type: "returned", value: Uint8Array.of(1) },
              },
            ],
          },
        ],
      },
    }),
    ...rows(
      (progress: Pick<MachineState, "revision" | "switchedAt" | "staged">) =>
        encodeValue("chunks", [...encodeState({ ...createState(), ...progress })]),
      (frozen) => {
        const { revision, switchedAt, staged } = restoreMachine(frozen);
        return { revision, switchedAt, staged };
      },
      { snapshot: { revision: 7, switchedAt: 9, staged: [Uint8Array.of(1), Uint8Array.of(2)] } },
    ),
    ...codecRows(messageCodec, {
      offer: { type: "offer", machine: "ledger", batch, deadlineMs: 10_000, isResent: true },
      profile: {
        type: "profile",
        warningBytes: 5,
        maxStateBytes: 2 ** 33,
        declared: [{ machine: "ledger", version: 2, indexes: [index], retentionBytes: 1_024 }],
      },
    }),
    ...codecRows(itemCodec, {
      "command in a feed": { type: "command", ...call, nowMs: 8, writes },
      "migration in a feed": { type: "migration", version: 2 },
    }),
    ...rows(formatCursor, (frozen) => parseCursor(textIn(frozen)), {
      cursor: { position: 12, hash: 0xabc },
    }),
    ...rows(
      (chunks: readonly Uint8Array[]) => encodeValue("chunks", chunks),
      (frozen) => [...encodeState(restoreMachine(frozen))],
      { "snapshot with an index and a feed": chunksOfDerivedRows() },
    ),
  },
  reservations: rows(
    (chunks: readonly Uint8Array[]) => encodeValue("chunks", chunks),
    (frozen) => [...encodeState(restoreMachine(frozen))],
    { "snapshot with a reserved sequence": chunksOfReservation() },
  ),
  "feed-request": codecRows(messageCodec, {
    "request for a feed": { type: "feed", machine: "ledger", retentionBytes: 2 ** 24 },
  }),
  losses: codecRows(messageCodec, {
    "lost high water": { type: "lost-high-water", highWater: MS },
  }),
  application: {
    ...codecRows(entryCodec, {
      calls: { type: "calls", batch, timestamp: 2n ** 60n },
      activate: { type: "activate", from: 1, to: active },
      check: { type: "check", hash: 0xffff_fffe, numbersHash: 1 },
    }),
    ...codecRows(messageCodec, {
      request: { type: "request", path: "/a/B", ...response },
      response: { type: "response", code: 3, details: "é", ...response },
      report: { type: "report", compactedThrough: 8, machines: [{ name: "ledger", checks }] },
    }),
    ...codecRows(releaseCodec, { release: [{ name: "ledger", versions: [active] }] }),
    ...rows((value) => encodeValue("a value", value), decodeValue, {
      value: {
        a: [null, undefined, true, -1, 1.5, 2 ** 40, 1n, "é", Uint8Array.of(1)],
        b: new Date(MS + 1),
      },
    }),
    ...rows(
      (chunks: readonly Uint8Array[]) => encodeValue("chunks", chunks),
      (frozen) => [...encodeState(restoreMachine(frozen))],
      { snapshot: chunksOfMachine() },
    ),
  },
  "peer-frames": {
    ...rows(encodeRequest, decodeRequest, {
      hello: { type: "hello", version: 1, identity: peerIdentity, toNode: 1, lane: "bulk" },
      messages: {
        type: "messages",
        parts: [Uint8Array.of(1), Uint8Array.of(2, 3)],
        unfinished: true,
        checksums: [0xffff_fffe],
      },
      forming: { type: "forming", bytes: Uint8Array.of(1) },
      question: { type: "question", bytes: Uint8Array.of(1) },
      "bye to a listener": { type: "bye" },
    }),
    ...rows(encodeResponse, decodeResponse, {
      welcome: { type: "welcome", version: 1, identity: peerIdentity },
      refusal: { type: "refusal", fault: "older-boot", detail: "é" },
      heard: { type: "heard", frames: 300 },
      answer: { type: "answer", bytes: Uint8Array.of(1) },
      "bye of a listener": { type: "bye" },
    }),
  },
  forming: {
    ...codecRows(charterCodec, { charter }),
    ...codecRows(formingCodec, {
      "form-hello": { type: "form-hello", list: [{ id: ONE, address: "a:1" }], heard: DISK_2 },
      "form-pledge": { type: "form-pledge", charter },
      pledged: { type: "pledged", clusterId: CLUSTER },
      conflict: { type: "conflict", clusterId: CLUSTER },
      formed: { type: "formed", charter, configuration },
    }),
  },
  joining: {
    ...codecRows(questionCodec, {
      join: {
        type: "join",
        node: TWO,
        storageId: DISK_2,
        address: "b:1",
        channels: ["oracle"],
        formats: [1, 3],
      },
      "is a member": { type: "member" },
      "add a learner": {
        type: "change",
        change: { type: "add-learner", storageId: DISK_2, address: "b:1" },
      },
      promote: { type: "change", change: { type: "promote", id: TWO } },
      demote: { type: "change", change: { type: "demote", id: TWO } },
      remove: { type: "change", change: { type: "remove", id: TWO } },
      "set an address": {
        type: "change",
        change: { type: "set-address", id: TWO, address: "b:2" },
      },
      invite: { type: "invite", members: ["a:1"] },
    }),
    ...codecRows(answerCodec, {
      joined: { type: "joined", node: TWO, charter, configuration },
      member: { type: "member", clusterId: CLUSTER },
      changed: { type: "changed", configuration },
      invited: { type: "invited" },
      elsewhere: { type: "elsewhere", leader: "a:1" },
      refused: { type: "refused", kind: "later", detail: "é" },
    }),
  },
  "node-journal": {
    ...codecRows(stateCodec, {
      "unformed disk": { node: ONE, boot: 2, founding: { type: "unformed" } },
      "pledged disk": { node: ONE, boot: 2, founding: { type: "pledged", charter } },
      "disk of a member": { node: ONE, boot: 2, founding: { type: "formed", charter }, image },
    }),
    ...rows(encodeOp, decodeOp, {
      truncate: { type: "truncate", from: slot(7), last: slot(8) },
      "append nothing": { type: "append", entries: [] },
      install: {
        type: "install",
        point: { slot: slot(6), origin: high, chain: 9 },
        keepTail: true,
      },
    }),
  },
  rocksdb: {
    ...codecRows(diskStateCodec, {
      state: { storageId: DISK_1, state: { node: ONE, boot: 2, founding: { type: "unformed" } } },
    }),
    ...rows(keyOf, (frozen) => Number(Buffer.from(frozen).readBigUInt64BE(1)), {
      "key of entry 258": 258,
    }),
  },
  snapshots: {
    ...rows(encodeMeta, readMeta, {
      description: {
        id: "5a".repeat(16),
        slot: slot(6),
        origin: low,
        chain: 9,
        configuration,
        bytes: 70_000,
        sha256: "1f".repeat(32),
      },
    }),
    ...rows(snapshotWithTally, tallyIn, { "data of an envelope": 3 }),
  },
  exports: {
    ...rows(
      (state: typeof STATE) => concatenateChunks(exportBytes(tablesOf(state), MS)),
      readExport,
      {
        export: STATE,
      },
    ),
    ...rows((state: typeof STATE) => backupOf(tablesOf(state), MS), readExport, { backup: STATE }),
  },
  "single-node-journal": {
    ...codecRows(imageCodec, { image: { opens: 3 } }),
    ...rows(
      (changes: typeof STATE) => frameOf({ opens: 3 }, changes).ops[0] ?? new Uint8Array(),
      replayed,
      { commit: STATE, "commit with a claim": [...STATE, SETTINGS, CLAIM] },
    ),
    ...rows(
      (changes: typeof STATE) =>
        baseFrameOf({ opens: 3 }, { part: 0, last: true, changes }).ops[0] ?? new Uint8Array(),
      replayed,
      { "whole state": STATE },
    ),
  },
  etcd: {
    ...codecRows(leaderCodec, { leader: { reign: 3n, instance: "i", endpoint: "a:2" } }),
    ...codecRows(fenceCodec, { fence: { reign: 3n, instance: "i" } }),
    ...withoutChecksums("etcd", STORED_HEADS),
    ...Object.fromEntries(
      [...STATE.slice(4), CLAIM].flatMap((change): readonly [string, Row][] => [
        [
          `key of a ${change.type}`,
          { value: textIn(keyedBy(change)), write: () => textIn(keyedBy(change)), read: textIn },
        ],
        ...Object.entries(withoutChecksums("etcd", itemRows([change]))),
      ]),
    ),
  },
  "store-checksums": {
    ...STORED_HEADS,
    ...itemRows([
      ...STATE.slice(4),
      CLAIM,
      { type: "session", id: 7, session: { done: 2, usedAtMs: MS } },
    ]),
  },
  reuse: {
    ...withoutChecksums(
      "reuse",
      codecRows(headCodec, {
        "head of a store": { reign: 3n, commit: 5, ended: [], changes: [SETTINGS, REUSE] },
      }),
    ),
    ...rows(encodeFirstChunk, decodeFirstChunk, {
      "chunk of a snapshot": [...STATE.slice(0, 4), REUSE, ...STATE.slice(4), SETTINGS, CLAIM],
    }),
  },
  texts: {
    ENGINE: file(
      "ENGINE",
      (disk) => writeEngine(disk, "/data", "wal"),
      (disk) => readEngine(disk, "/data"),
      { keptBy: "wal", format: 1 },
    ),
    ADDRESSES: file(
      "ADDRESSES",
      (disk, addresses) => writeNewAddresses(disk, "/data", addresses),
      (disk) => readNewAddresses(disk, "/data"),
      { clusterId: CLUSTER, version: 12, list: [{ id: ONE, address: "[::1]:7000" }] },
    ),
    "MOVED-TO-CLUSTER": file(
      "MOVED-TO-CLUSTER",
      (disk, move) => writeMove(disk, "/data", MOVED_TO, move),
      (disk) => readMove(disk, "/data", MOVED_TO),
      { clusterId: CLUSTER, node: 1, from: "/é", to: 'C:\\"2"' },
    ),
    "receipt of a takeover": {
      value: [
        { type: "clock", clock: 0 },
        { type: "high-water", highWater: MS },
        { type: "fence", fence: 700n },
        { type: "sequence", key: "é", first: 0n, next: 42n },
      ],
      write: async () => {
        const path = receiptPath();
        const receipt = await Receipt.open(path);
        receipt.add({ from: ["a:1"] });
        for (const key of ["é", "b"]) receipt.add({ asked: key });
        receipt.add({ sequence: "é", next: "42" });
        receipt.add({ refused: "b" });
        receipt.add({ highWaterMs: `${MS}`, epoch: "700" });
        await receipt.complete();
        await receipt.close();
        return readFileSync(path, "utf8");
      },
      read: async (frozen) => {
        const path = receiptPath();
        writeFileSync(path, frozen);
        return stateIn((await readReceipt(path)) ?? new OracleTables());
      },
    },
    "list of sequences": {
      value: [{ line: 1, key: "é\t\\", next: 42n }],
      write: () => `${sequenceLine("é\t\\", 7n, 42n)}\n`,
      read: (frozen) => readSequenceLines("list", frozen, "next").sequences,
    },
    ...rows(textOf, (frozen) => readLostRequest(textIn(frozen)), {
      "claim of a lost request": {
        session: 7,
        serial: 8,
        blocks: [{ key: "é", count: 5 }],
        part: { skip: 1, count: 2 },
      },
    }),
  },
};

const cases = Object.entries(FORMATS).flatMap(([format, all]) =>
  Object.entries(all).map(([name, row]) => [format, name, row] as const),
);

for (const [format, all] of Object.entries(FORMATS)) {
  if (format !== process.env["FREEZE"]) continue;
  const frozen: Record<string, string> = {};
  for (const [name, row] of Object.entries(all)) frozen[name] = toFrozen(await row.write());
  writeFileSync(fileOf(format), `${JSON.stringify(frozen, undefined, 2)}\n`);
}

test.each(cases)("%s: %s", async (format, name, row) => {
  const frozen = frozenIn(format)[name] ?? "";
  const written = await row.write();
  expect(toFrozen(written), CHANGED).toBe(frozen);
  const found = await row.read(typeof written === "string" ? encodeUtf8(frozen) : fromHex(frozen));
  expect(unbuffered(found), "the frozen form means something else now").toEqual(row.value);
});

test.each(Object.entries(FORMATS))("every frozen value of %s has a row", (format, all) => {
  expect(Object.keys(frozenIn(format))).toEqual(Object.keys(all));
});

function frozenIn(format: string): Readonly<Record<string, string>> {
  return JSON.parse(readFileSync(fileOf(format), "utf8"));
}

function fileOf(format: string): URL {
  return new URL(`../fixtures/formats/${format}.json`, import.meta.url);
}

function toFrozen(written: string | Uint8Array): string {
  return typeof written === "string" ? written : toHex(written);
}

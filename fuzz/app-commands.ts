/**
 * Fuzzes the path of a forwarded command: the messages between application nodes, their releases,
 * the log entries of a defined machine, and the inputs of its commands. Each input must be rejected
 * with TSO_WRONG_FORMAT and change nothing, or have the same effect on a replica that has applied
 * the log and on one that was restored from a snapshot, without leaving a gap. A damaged round
 * may stop a replica halfway or contain any rows, but must have the same effect on every replica.
 */
import { deepStrictEqual, ok } from "node:assert";
import { findDivergence } from "../src/app/members/divergence.ts";
import { type AppMessage, messageCodec, releaseCodec } from "../src/app/members/messages.ts";
import { listVersions, planActivation } from "../src/app/releases/activation.ts";
import { type Batch, entryCodec, type MachineEntry } from "../src/machine/entries.ts";
import { EMPTY_ROUND, roundCodec } from "../src/machine/round.ts";
import {
  AppReplica,
  checkSameChunks,
  createBatch,
  DEFINITION,
  INPUTS,
  toEntry,
  toParts,
  UPGRADE,
} from "../test/support/app-replica.ts";
import { checkDecoder, fromHex, unlessWrongFormat } from "../test/support/decoding.ts";
import { main } from "./harness.ts";

/** The first byte of `[format, value]`. */
const PAIR = 0x92;

const initial = new AppReplica();
const SNAPSHOT = initial.snapshot();
const { active, checks, hash, numbersHash } = initial.machine.state;
const VERSIONS = listVersions(DEFINITION);

const batch = createBatch(100, INPUTS.slice(0, 2));
const batches = [
  ...INPUTS.map((input) => createBatch(100, [input])),
  { ...batch, after: 8, waitingFrom: 4 },
  { ...batch, session: { ...batch.session, boot: 3 } },
  createBatch(7, INPUTS.slice(0, 2)), // Its first calls have already run.
];
const offer = { type: "offer", machine: "ledger", deadlineMs: 10_000 } as const;
const rpc = { nonce: 2 ** 52, id: 1, message: fromHex("0801") };
const messages: readonly AppMessage[] = [
  ...batches.map((each) => ({ ...offer, batch: each, isResent: false })),
  { ...offer, batch, isResent: true },
  { type: "request", ...rpc, path: "/tsoracle.v1.TsoService/GetTs" },
  { type: "response", ...rpc, code: 0, details: "é" },
  { type: "feed", machine: "ledger", retentionBytes: 2 ** 24 },
  { type: "report", compactedThrough: 5, machines: [{ name: "ledger", checks }] },
];
const entries: readonly MachineEntry[] = [
  ...batches.map(toEntry),
  UPGRADE,
  { type: "activate", from: 1, to: { version: 1, commands: ["note"] } },
  { type: "check", hash, numbersHash },
];
const writes = roundCodec.decode(initial.run(batch)).batches[0]?.calls[0]?.writes;
ok(writes?.length);
const activation = { to: { ...active, version: 2 }, migration: { tables: ["invoices"], writes } };
const index = { id: "invoices#a", table: "invoices", name: "a", fields: ["key"], isUnique: true };
const catalog = {
  indexes: [index, { ...index, id: "invoices#b", build: { through: fromHex("02") } }],
  feed: { seed: 7, retentionBytes: 1_024 },
};
const rounds = [
  ...batches.map((each) => initial.run(each)),
  roundCodec.encode({ ...EMPTY_ROUND, activation }),
  roundCodec.encode({ ...roundCodec.decode(initial.run(batch)), catalog }),
];

await main({
  name: "app-commands",
  corpus: [
    ...messages.map(messageCodec.encode),
    ...entries.map(entryCodec.encode),
    ...rounds,
    ...[1, 2].flatMap((count) => toParts(initial.run(batch), count)),
    releaseCodec.encode([{ name: "ledger", versions: VERSIONS }]),
    ...INPUTS,
  ],
  words: [
    // Empty values, extreme numbers, NaN, and the field name `__proto__`.
    ...["c0", "c1", "90", "80", "c400", "cfffffffffffffffff", "cb7ff8000000000000"],
    "a95f5f70726f746f5f5f",
    // The extensions of msgpackr: records, errors, references, sets, typed arrays and others.
    ...["d4724091a161", "d46500", "d66900000001", "d67000000001", "d47300", "c7027401", "d47800"],
    ...["d44201", "d66200000001", "d6ff00000000"],
  ].map(fromHex),
  run: (bytes) => {
    // Applying an entry is slow, so damaged messages and entries are not also tried as inputs.
    if (bytes[0] !== PAIR) checkBatch(createBatch(100, [bytes]));
    if (checkDecoder(roundCodec, bytes) === "decoded") checkParts(toParts(bytes, 2));
    if (checkDecoder(entryCodec, bytes) === "decoded") {
      if (entryCodec.decode(bytes).type === "effects") checkParts([bytes]);
      else checkEntry(bytes);
    }
    if (checkDecoder(messageCodec, bytes) === "decoded") checkMessage(messageCodec.decode(bytes));
    if (checkDecoder(releaseCodec, bytes) === "decoded") {
      for (const { versions } of releaseCodec.decode(bytes)) {
        const to = planActivation(active, VERSIONS, [{ id: 2, versions }]);
        if (to !== undefined) {
          ok(checkEntry(entryCodec.encode({ type: "activate", from: active.version, to })));
        }
      }
    }
  },
});

function checkMessage(message: AppMessage): void {
  if (message.type === "offer") checkBatch(message.batch);
  if (message.type !== "report") return;
  for (const theirs of message.machines) {
    const members = [checks, theirs.checks, checks].map((checks, id) => ({
      id,
      isVoter: true,
      checks,
    }));
    ok(!findDivergence(checks, members)?.isOutvoted, "one report of three cannot stop a node");
  }
}

/** A leader runs every batch that it can decode, and a stored log of inputs can have any. */
function checkBatch(batch: Batch): void {
  if (batch.calls.length > 0) ok(checkEntry(entryCodec.encode(toEntry(batch))));
  ok(toParts(initial.run(batch)).every(checkEntry));
}

/** One of the two replicas restarts after each part. */
function checkParts(parts: readonly Uint8Array[]): void {
  const replayed = new AppReplica();
  let restored = new AppReplica(SNAPSHOT);
  for (const part of parts) {
    const isApplied = apply(replayed, part);
    deepStrictEqual(apply(restored, part), isApplied);
    if (!isApplied) return;
    restored = new AppReplica(restored.snapshot());
    checkSameChunks(restored.snapshot(), replayed.snapshot(), "the replicas differ");
  }
}

/** Returns whether the entry was applied. */
function checkEntry(entry: Uint8Array): boolean {
  const replayed = new AppReplica();
  const restored = new AppReplica(SNAPSHOT);
  const isApplied = apply(replayed, entry);
  deepStrictEqual(apply(restored, entry), isApplied);
  const after = replayed.snapshot();
  checkSameChunks(restored.snapshot(), after, "the replicas differ");
  if (!isApplied) checkSameChunks(after, SNAPSHOT, "a rejected entry has changed the state");
  replayed.checkGapless();
  checkSameChunks(new AppReplica(after).snapshot(), after, "a restart changes the state");
  if (isApplied && ["calls", "effects"].includes(entryCodec.decode(entry).type)) {
    const { hash } = replayed.machine.state;
    replayed.apply(entry);
    deepStrictEqual(replayed.machine.state.hash, hash, "a repeated batch has run again");
  }
  return isApplied;
}

function apply(replica: AppReplica, entry: Uint8Array): boolean {
  return (
    unlessWrongFormat(() => {
      replica.apply(entry);
      return true;
    }) ?? false
  );
}

/**
 * Fuzzes the commands, outcomes, changes, snapshots and journal entries of the oracle. Each input
 * must be rejected with TSO_WRONG_FORMAT, or yield a valid value of its type.
 */

import * as fc from "fast-check";
import { NewerFormat } from "../src/lib/base/encoding/shape.ts";
import { epoch } from "../src/lib/base/epoch.ts";
import { OracleError } from "../src/lib/base/errors.ts";
import { imageCodec, opCodec } from "../src/oracle/drivers/file-ops.ts";
import { changesCodec, commandCodec, outcomeCodec } from "../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../src/oracle/rules/limits.ts";
import { OracleMachine } from "../src/oracle/rules/machine.ts";
import { snapshotChunks } from "../src/oracle/rules/snapshot.ts";
import { checkDecoder, fromHex } from "../test/support/decoding.ts";
import { encodeBatch } from "../test/support/oracle/batch-formats.ts";
import {
  anyClaimChange,
  anyClaimCommand,
  anyClaimOutcome,
} from "../test/support/oracle/claim-values.ts";
import { at, commitOne, restored } from "../test/support/oracle/oracle-life.ts";
import {
  anyCommand,
  anyOutcome,
  anyReplicatedChanges,
} from "../test/support/oracle/oracle-values.ts";
import { main } from "./harness.ts";

const sample = { numRuns: 200, seed: 1 };
const commands = [
  ...(await fc.sample(anyCommand, sample)),
  ...(await fc.sample(anyClaimCommand, sample)),
];
const outcomes = [
  ...(await fc.sample(anyOutcome, sample)),
  ...(await fc.sample(anyClaimOutcome, sample)),
];
const changes = await fc.sample(
  fc
    .tuple(anyReplicatedChanges, fc.array(anyClaimChange, { maxLength: 2 }))
    .map((lists) => lists.flat()),
  sample,
);
/** A single server has no confirmations to reuse, so its journal has no format for that change. */
const journalChanges = changes.map((list) => list.filter(({ type }) => type !== "reuse"));
const leader = epoch(1n);
const batches = [
  ["a"],
  ["order-99", "order-100", "order-1", ""],
  ["pièce-é", "pièce-è", "請求書😀"],
  ["x".repeat(255), "x".repeat(254)],
].flatMap((names) =>
  [false, true].map((isDated) => {
    const claims = names.map((name, at) => (isDated ? { name, sinceMs: 1_000 * at } : { name }));
    return encodeBatch({ epoch: leader, now: 1_000, key: "k", count: 2, claims });
  }),
);
/** The chunks that complete a snapshot after its first one. */
const end = [...snapshotChunks([{ type: "clock", clock: 0 }])].slice(1);
/**
 * msgpack types that the format does not use: numbers of any size, dates, classes, definitions,
 * references.
 */
const MSGPACK = [
  // Nil, an unused type, false, maps, strings, an oversized array and binary, floats.
  "c0 c1 c2 80 81 de0001 a0 d9ff dbffffffff ddffffffff c6ffffffff ca3f800000 cb8000000000000000",
  // Integers.
  "cf8000000000000000 d38000000000000000 d3ffffffffffffffff ff d0ff",
  // Big integers and dates.
  "c7094201ffffffffffffffff d442ff d64200000001 d6ff00000001 d7ff0000000000000001",
  "c70cff000000000000000000000001",
  // Classes, and records with the definitions to which they refer.
  "d40000 d47301 d47890 d46590 d5740100 c7027401 d6740800 d47240 d472409201a161 d57240e0 40 41",
  // Bundled strings, and references to earlier values.
  "d66200000004 d662fffffff0 d66900000001 d66900000001929200 d67000000001",
].flatMap((group) => group.split(" ").map(fromHex));

await main({
  name: "oracle-codec",
  corpus: [
    ...commands.map((command) => commandCodec.encode(command)),
    ...batches,
    ...outcomes.map((outcome) => outcomeCodec.encode(outcome)),
    ...changes.map((list) => changesCodec.encode(list)),
    ...changes.flatMap((list) => [...snapshotChunks(list)]),
    ...journalChanges.map((list, part) =>
      opCodec.encode(
        part % 2 === 0
          ? { type: "changes", changes: list }
          : { type: "base", part, last: true, changes: list },
      ),
    ),
    ...[1, 2 ** 16, 2 ** 40].map((opens) => imageCodec.encode({ opens })),
  ],
  words: MSGPACK,
  run: (bytes) => {
    checkDecoder(commandCodec, bytes);
    checkDecoder(outcomeCodec, bytes);
    checkDecoder(changesCodec, bytes);
    checkDecoder(opCodec, bytes);
    checkDecoder(imageCodec, bytes);
    checkAnswer(bytes);
    checkSnapshot([bytes]);
    checkSnapshot([bytes, ...end]);
  },
});

/**
 * The machine must return a valid outcome for any command, or stop on a later release's format.
 */
function checkAnswer(bytes: Uint8Array): void {
  try {
    outcomeCodec.decode(ledMachine().apply(bytes, at(leader)));
  } catch (error) {
    if (!(error instanceof NewerFormat)) throw error;
  }
}

function ledMachine(): OracleMachine {
  const machine = new OracleMachine();
  const takeOver = {
    type: "take-over",
    epoch: leader,
    now: 1_000,
    failoverAdvanceMs: 1_000,
    maxClockJumpMs: 0,
    limits: DEFAULT_LIMITS,
  } as const;
  commitOne(machine, { command: takeOver, epoch: leader });
  const settings = { maxClaims: 10, retentionMs: 0, maxSessions: 10 };
  const claimSettings = { type: "claim-settings", epoch: leader, now: 1_000, settings } as const;
  commitOne(machine, { command: claimSettings, epoch: leader });
  commitOne(machine, { command: { type: "sequence-init", key: "k", first: 1n }, epoch: leader });
  return machine;
}

function checkSnapshot(chunks: readonly Uint8Array[]): void {
  try {
    restored(chunks);
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_WRONG_FORMAT") throw error;
  }
}

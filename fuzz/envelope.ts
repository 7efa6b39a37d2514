/**
 * Fuzzes the entries, outcomes and snapshots of an envelope. Two nodes must handle each entry
 * identically, and an entry that is not applied must change nothing.
 */
import * as fc from "fast-check";
import { envelope } from "../src/envelope/envelope.ts";
import {
  encodeEffectsFrame,
  entryOutcomeCodec,
  frameCodec,
  type Part,
} from "../src/envelope/frame.ts";
import { encodeUtf8 } from "../src/lib/base/encoding/bytes.ts";
import { epoch } from "../src/lib/base/epoch.ts";
import { messageOf, OracleError } from "../src/lib/base/errors.ts";
import { invariant } from "../src/lib/base/invariant.ts";
import type { StateMachine } from "../src/log.ts";
import { takeBlocks } from "../src/oracle/blocks.ts";
import { commandCodec } from "../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../src/oracle/rules/limits.ts";
import { OracleMachine } from "../src/oracle/rules/machine.ts";
import { checkDecoder, toHex } from "../test/support/decoding.ts";
import { at } from "../test/support/oracle/oracle-life.ts";
import { anyCommand } from "../test/support/oracle/oracle-values.ts";
import { TallyMachine } from "../test/support/paxos/tally-machine.ts";
import { main } from "./harness.ts";

const leader = epoch(1n);
const TAKE_OVER = {
  type: "take-over",
  epoch: leader,
  now: 1_000,
  failoverAdvanceMs: 1_000,
  maxClockJumpMs: 0,
  limits: DEFAULT_LIMITS,
} as const;
const SNAPSHOT = snapshotOf(newNode());
const UNCHANGED = textOf(SNAPSHOT);

const anyOraclePart: fc.Arbitrary<Part> = fc
  .oneof(
    anyCommand.map((command) => commandCodec.encode(command)),
    fc.nat(9).map((count) => takeBlocks({ key: "record", count })),
  )
  .map((command) => ({ channel: "oracle", command }));
const anyAppPart: fc.Arbitrary<Part> = fc
  .nat(9)
  .map((number) => ({ channel: "app", command: encodeUtf8(`a${number}`) }));
const anyParts = fc.oneof(
  fc.tuple(anyOraclePart),
  fc.tuple(anyAppPart),
  fc.tuple(anyOraclePart, anyOraclePart, anyAppPart),
);
const entries = (await fc.sample(anyParts, { numRuns: 300, seed: 1 })).map((parts, index) =>
  index % 4 === 0 ? encodeEffectsFrame(parts) : frameCodec.encode(parts),
);

await main({
  name: "envelope",
  corpus: [...entries, ...entries.map((entry) => newNode().apply(entry, at(leader))), ...SNAPSHOT],
  words: ["oracle", "app", "c0", "90", "dc0011", "c400", "c40161", "ddffffffff", "c6ffffffff"].map(
    (word) =>
      /^[0-9a-f]+$/.test(word) ? new Uint8Array(Buffer.from(word, "hex")) : encodeUtf8(word),
  ),
  run: (bytes) => {
    checkDecoder(frameCodec, bytes);
    checkDecoder(entryOutcomeCodec, bytes);
    checkEntry(bytes);
    // Replace one chunk, chosen deterministically from the input.
    const sum = bytes.reduce((total, byte) => total + byte, 0);
    checkSnapshot(SNAPSHOT.with(sum % SNAPSHOT.length, bytes));
  },
});

function newNode(): StateMachine {
  const oracle = new OracleMachine();
  oracle.apply(commandCodec.encode(TAKE_OVER), at(leader));
  return envelope({ oracle, app: new TallyMachine() });
}

/**
 * A node stops on an entry in the format of a later release. Every other node must then stop with
 * the same error.
 */
function checkEntry(bytes: Uint8Array): void {
  const here = newNode();
  const there = newNode();
  const [outcome, other] = [here, there].map((node) => {
    try {
      return toHex(node.apply(bytes, at(leader)));
    } catch (error) {
      if (!(error instanceof OracleError) || error.code !== "TSO_WRONG_FORMAT") throw error;
      return messageOf(error);
    }
  });
  invariant(outcome === other, "two nodes treat an entry alike", { outcome, other });
  const wasApplied =
    !outcome?.startsWith("TSO_") &&
    entryOutcomeCodec.decode(Buffer.from(outcome ?? "", "hex")).type === "applied";
  invariant(
    wasApplied || textOf(snapshotOf(here)) === UNCHANGED,
    "an entry that is not applied changes nothing",
    { outcome },
  );
}

/**
 * A snapshot must be rejected with TSO_WRONG_FORMAT, or restore a machine that can be captured.
 */
function checkSnapshot(pieces: readonly Uint8Array[]): void {
  const node = newNode();
  const sink = node.stage();
  try {
    for (const piece of pieces) void sink.write(piece);
    const prepared = sink.finish();
    invariant("install" in prepared, "these machines are synchronous");
    prepared.install();
  } catch (error) {
    if (!(error instanceof OracleError) || error.code !== "TSO_WRONG_FORMAT") throw error;
    invariant(textOf(snapshotOf(node)) === UNCHANGED, "a refused snapshot changes nothing");
    return;
  }
  snapshotOf(node);
}

function snapshotOf(machine: StateMachine): Uint8Array[] {
  const chunks = machine.capture().chunks();
  invariant(Symbol.iterator in chunks, "these machines are synchronous");
  return [...chunks];
}

function textOf(pieces: readonly Uint8Array[]): string {
  return pieces.map(toHex).join(" ");
}

/**
 * Fuzzes witnesses. A node that awaits one may stop with TSO_WRONG_FORMAT, but no witness changes
 * its state. Each input is tried as the verdicts of a witness, and as a whole entry.
 */
import { envelope } from "../src/envelope/envelope.ts";
import { entryOutcomeCodec, frameCodec } from "../src/envelope/frame.ts";
import { decodeWitness, encodeWitness, verdictsCodec } from "../src/envelope/witness.ts";
import { encodeUtf8 } from "../src/lib/base/encoding/bytes.ts";
import { epoch } from "../src/lib/base/epoch.ts";
import { slot } from "../src/lib/base/ids.ts";
import { invariant } from "../src/lib/base/invariant.ts";
import type { StateMachine, Verdicts } from "../src/log.ts";
import { takeBlocks } from "../src/oracle/blocks.ts";
import { commandCodec } from "../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../src/oracle/rules/limits.ts";
import { OracleMachine } from "../src/oracle/rules/machine.ts";
import {
  checkDecoder,
  fromHex,
  toHex,
  tryDecode,
  unlessWrongFormat,
} from "../test/support/decoding.ts";
import { HandWrittenLedger } from "../test/support/hand-written-ledger.ts";
import { encodeCents, HandWrittenVouchers } from "../test/support/hand-written-vouchers.ts";
import { at } from "../test/support/oracle/oracle-life.ts";
import { main } from "./harness.ts";

interface Node {
  readonly machine: StateMachine;
  readonly verdicts: Verdicts;
}

const leader = epoch(1n);
const TAKE_OVER = commandCodec.encode({
  type: "take-over",
  epoch: leader,
  now: 1_000,
  failoverAdvanceMs: 1_000,
  maxClockJumpMs: 0,
  limits: DEFAULT_LIMITS,
});
/**
 * The entries from slot 1, a payment without a number before each order. The ledger accepts three
 * orders, and refuses a free one and a retry.
 */
const ENTRIES = [500, 50, 0, 500, 700].flatMap((cents) => [
  frameCodec.encode([{ channel: "vouchers", command: encodeCents(cents) }]),
  frameCodec.encode([
    { channel: "oracle", command: takeBlocks({ key: "orders", count: 1 }) },
    { channel: "app", command: encodeUtf8(JSON.stringify({ id: `${cents}`, cents })) },
  ]),
]);
const UNCHANGED = describeState(createNode());
const MARKER = frameCodec.decode(encodeWitness([])).slice(0, 1);

/** The witnesses of leaders with the same rule and with others, from each slot on. */
const witnesses = [1, 0, 100].flatMap((minimumCents) =>
  ENTRIES.map((_, after) => createNode(minimumCents).verdicts.createWitness(after, 1_000).entry),
);

await main({
  name: "witness",
  corpus: [
    ...witnesses,
    ...witnesses.map((entry) =>
      verdictsCodec.encode(decodeWitness(frameCodec.decode(entry)) ?? []),
    ),
  ],
  words: [
    ...["oracle", "witness", "app"].map(encodeUtf8),
    // The limits of a part's index, a hash, a slot and the number of verdicts.
    ...["0f", "10", "ceffffffff", "cf0000000100000000", "cf001fffffffffffff"].map(fromHex),
    ...["cf0020000000000000", "dc1000", "dc1001"].map(fromHex),
  ],
  run: (bytes) => {
    checkDecoder(verdictsCodec, bytes);
    checkWitness(frameCodec.encode([...MARKER, { channel: "oracle", command: bytes }]));
    // `envelope.ts` fuzzes the entries that can take effect.
    const parts = tryDecode(frameCodec, bytes)?.value ?? [];
    const last = parts.at(-1);
    if (parts.slice(0, -1).some(({ channel }) => channel === last?.channel)) checkWitness(bytes);
  },
});

/** Returns a node whose verdicts on `ENTRIES` are unconfirmed. */
function createNode(minimumCents = 1, unverifiedThrough = 0): Node {
  const oracle = new OracleMachine();
  oracle.apply(TAKE_OVER, at(leader));
  const app = Object.assign(new HandWrittenLedger(minimumCents), { unverifiedThrough });
  const vouchers = Object.assign(new HandWrittenVouchers(minimumCents), { unverifiedThrough });
  const machine = envelope({ oracle, app, vouchers });
  const verdicts = machine.recordVerdicts?.();
  invariant(verdicts !== undefined, "an envelope records verdicts");
  for (const [index, entry] of ENTRIES.entries()) {
    machine.apply(entry, { ...at(leader), slot: slot(index + 1) });
  }
  return { machine, verdicts };
}

function checkWitness(entry: Uint8Array): void {
  const node = createNode();
  invariant(node.machine.refuses?.(entry) !== undefined, "no caller can propose a witness");
  const isAccepted = applyWitness(node, entry);

  const starting = createNode();
  const readAhead = unlessWrongFormat(() => {
    starting.verdicts.compareIfWitness(entry);
    return true;
  });
  invariant(isAccepted === (readAhead ?? false), "reading ahead stops the same nodes as applying");
  if (isAccepted) invariant(applyWitness(starting, entry), "a repeated witness stops no node");

  const unverified = createNode(1, ENTRIES.length);
  invariant(applyWitness(unverified, entry), "an unverified entry stops no node");
  invariant(
    isAccepted || unverified.machine.skippedEntryWarning !== undefined,
    "a node that continues after a difference reports it",
  );
}

/** Returns false if the node stops. */
function applyWitness(node: Node, entry: Uint8Array): boolean {
  const position = { ...at(leader), slot: slot(ENTRIES.length + 1) };
  const outcome = unlessWrongFormat(() => node.machine.apply(entry, position));
  invariant(describeState(node) === UNCHANGED, "a witness changes no state");
  if (outcome === undefined) return false;
  invariant(entryOutcomeCodec.decode(outcome).type === "malformed", "no machine applies a witness");
  return true;
}

function describeState({ machine }: Node): string {
  const view = machine.capture();
  const chunks = view.chunks();
  invariant(Symbol.iterator in chunks, "these machines are synchronous");
  const text = [...chunks].map(toHex).join(" ");
  view.release();
  return text;
}

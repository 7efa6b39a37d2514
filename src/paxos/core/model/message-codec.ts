/**
 * The encoding of messages. Entries are sent as the same records that are stored. The decoder
 * rejects invalid fields, and entries that do not continue each other. The rules check whether a
 * message is consistent with the receiver's state.
 */

import { lengthOf } from "../../../lib/base/encoding/pieces.ts";
import {
  boolean,
  type Codec,
  createCodec,
  list,
  longBytes,
  oneOf,
  optional,
  record,
  refined,
  type Shape,
  union,
  whole,
} from "../../../lib/base/encoding/shape.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Slot } from "../../../lib/base/ids.ts";
import { ballotShape } from "./ballot.ts";
import { configurationShape, randomId, slotShape } from "./configuration.ts";
import { chainShape, continues, decodeEntry, type Entry } from "./entry.ts";
import { cutShape } from "./image-codec.ts";
import type {
  AcceptMessage,
  DiskClaims,
  FetchReplyMessage,
  HeartbeatReplyMessage,
  PaxosMessage,
  PromiseMessage,
  RequestId,
  SyncMessage,
} from "./messages.ts";
import { MESSAGE_BYTES_MAX, MESSAGE_ENTRIES_MAX } from "./options.ts";
import { snapshotMetaShape } from "./snapshot.ts";

/**
 * All messages share one format version. A node must reject a message that has an unknown field.
 */
const FORMAT = 1;

type Fields<M> = Omit<M, "type">;

const counter = whole();
const requestId = record<RequestId>({ boot: counter, count: counter });
const records = list(longBytes, MESSAGE_ENTRIES_MAX);

/** Consecutive entries, each continuing the one before it. */
const entries: Shape<readonly Entry[]> = refined(
  {
    write: (values) => records.write(values.map((entry) => entry.record)),
    read: (raw) => records.read(raw).map(decodeEntry),
  },
  (values) => {
    let previous: Entry | undefined;
    for (const entry of values) {
      const fault =
        previous && (slotFault(previous.slot, entry) ?? chainFault(previous.chain, entry));
      if (fault !== undefined) return fault;
      previous = entry;
    }
    return undefined;
  },
);

const logState = {
  accepted: ballotShape,
  last: slotShape,
  lastOrigin: ballotShape,
  decidedThrough: slotShape,
  decidedOrigin: ballotShape,
  cut: cutShape,
};

type Tail = NonNullable<PromiseMessage["tail"]>;
const tail = refined(record<Tail>({ after: slotShape, entries }), (value) =>
  firstSlotFault(value.after, value.entries),
);

const sync = refined(
  record<Fields<SyncMessage>>({
    ballot: ballotShape,
    base: slotShape,
    baseOrigin: ballotShape,
    entries,
    floor: slotShape,
    decidedThrough: slotShape,
  }),
  ({ base, entries, floor }) => {
    // If a part of the adopted tail were missing, the receiver would acknowledge a log that the
    // leader never had (INV-6).
    const through = base + entries.length;
    return (
      firstSlotFault(base, entries) ??
      (through < floor
        ? `expected entries up to slot ${floor}, got entries up to slot ${through}`
        : undefined)
    );
  },
);

const accept = refined(
  record<Fields<AcceptMessage>>({
    ballot: ballotShape,
    base: slotShape,
    baseChain: chainShape,
    entries,
    decidedThrough: slotShape,
  }),
  ({ base, baseChain, entries: [first] }) =>
    first && (slotFault(base, first) ?? chainFault(baseChain, first)),
);

const fetched = refined(
  record<Fields<FetchReplyMessage>>({
    id: requestId,
    after: slotShape,
    entries,
    decidedThrough: slotShape,
    problem: optional(oneOf(["mismatch", "facts-first"])),
    snapshot: optional(snapshotMetaShape),
  }),
  (value) => firstSlotFault(value.after, value.entries),
);

const heartbeat = {
  round: counter,
  ballot: optional(ballotShape),
  decidedThrough: slotShape,
  readSeq: counter,
  configVersion: counter,
};

const heartbeatReply = record<Fields<HeartbeatReplyMessage>>({
  round: counter,
  promised: ballotShape,
  leader: optional(ballotShape),
  happy: boolean,
  hasRoom: boolean,
  configVersion: counter,
  decidedThrough: slotShape,
  last: slotShape,
  accepted: optional(record({ ballot: ballotShape, through: slotShape, cut: cutShape })),
  readSeq: counter,
  seen: optional(
    record<DiskClaims>({
      promised: ballotShape,
      accepted: ballotShape,
      cut: cutShape,
      last: slotShape,
    }),
  ),
});

/** The type numbers, and the position of each reason in its list, must never change. */
const message = union<PaxosMessage, "type">("type", {
  heartbeat: [1, record(heartbeat)],
  "heartbeat-reply": [2, heartbeatReply],
  prepare: [
    3,
    record({
      ballot: ballotShape,
      decidedThrough: slotShape,
      accepted: ballotShape,
      last: slotShape,
      lastOrigin: ballotShape,
      transferFrom: optional(ballotShape),
    }),
  ],
  promise: [
    4,
    record({
      ballot: ballotShape,
      ...logState,
      compactedThrough: slotShape,
      configuration: configurationShape,
      tail: optional(tail),
    }),
  ],
  reject: [
    5,
    record({
      re: ballotShape,
      reason: oneOf(["ballot", "unpromised", "happy", "grace", "stale"]),
      promised: ballotShape,
      decidedThrough: slotShape,
    }),
  ],
  sync: [6, sync],
  "sync-request": [7, record({ ballot: ballotShape, ...logState })],
  accept: [8, accept],
  accepted: [9, record({ ballot: ballotShape, through: slotShape, cut: cutShape })],
  nack: [10, record({ ballot: ballotShape, match: slotShape, reason: oneOf(["gap", "busy"]) })],
  decide: [11, record({ ballot: ballotShape, decidedThrough: slotShape })],
  "catchup-hint": [12, record({ ballot: ballotShape, decidedThrough: slotShape })],
  "fetch-request": [
    13,
    record({
      id: requestId,
      kind: oneOf(["facts", "tail", "snapshot"]),
      ballot: optional(ballotShape),
      after: slotShape,
      afterOrigin: ballotShape,
      maxBytes: counter,
    }),
  ],
  "fetch-reply": [14, fetched],
  "read-request": [15, record({ id: requestId })],
  "read-reply": [16, record({ id: requestId, through: optional(slotShape) })],
  "snapshot-request": [17, record({ snapshot: randomId, position: counter, length: counter })],
  "snapshot-chunk": [
    18,
    record({ snapshot: randomId, position: counter, bytes: optional(longBytes), crc: chainShape }),
  ],
  "timeout-now": [19, record({ ballot: ballotShape, id: requestId })],
  "transfer-refused": [20, record({ ballot: ballotShape, id: requestId })],
  pause: [21, record({ ...heartbeat, ms: counter })],
});

const unbounded = createCodec("a paxos message", FORMAT, message);

/**
 * The codec of all messages. A decoded message retains its input buffer only if it uses at least
 * half of it; shorter values are copied. The `payload` of an entry is a view into its `record`.
 *
 * @throws OracleError TSO_WRONG_FORMAT, also from `encode`, so that a message that no peer could
 * decode is never sent.
 */
export const messageCodec: Codec<PaxosMessage> = {
  encode: (value) => {
    const encoded = unbounded.encode(value);
    checkLength(encoded.length);
    return encoded;
  },
  encodePieces: (value) => {
    const pieces = unbounded.encodePieces(value);
    checkLength(lengthOf(pieces));
    return pieces;
  },
  decode: (encoded) => {
    checkLength(encoded.length);
    return unbounded.decode(encoded);
  },
};

function checkLength(bytes: number): void {
  if (bytes > MESSAGE_BYTES_MAX) {
    throw new OracleError(
      "TSO_WRONG_FORMAT",
      `a paxos message of ${bytes} bytes is above the limit of ${MESSAGE_BYTES_MAX}`,
    );
  }
}

/** Returns an error message if the first entry does not follow `after`. */
function firstSlotFault(after: Slot, [first]: readonly Entry[]): string | undefined {
  return first && slotFault(after, first);
}

function slotFault(after: Slot, entry: Entry): string | undefined {
  return entry.slot === after + 1
    ? undefined
    : `expected an entry at slot ${after + 1}, got one at slot ${entry.slot}`;
}

function chainFault(previousChain: number, entry: Entry): string | undefined {
  return continues(previousChain, entry)
    ? undefined
    : `expected the entry at slot ${entry.slot} to continue the chain ${previousChain}`;
}

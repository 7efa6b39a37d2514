/** The entries that this library appends to a host's log: a prefix, a CRC-32, and MessagePack. */
import { crc32 } from "node:zlib";
import {
  boolean,
  bytes,
  createCodec,
  list,
  record,
  text,
  union,
  whole,
} from "../../lib/base/encoding/shape.ts";
import { OracleError } from "../../lib/base/errors.ts";

/** What the writer of a record had read when it created it. */
export interface Seen {
  readonly position: number;
  /** A running CRC-32 of all entries and refusals from the first bid through `position`. */
  readonly digest: number;
  /** The position of the bid that was in force, or 0. */
  readonly epoch: number;
}

export type Body =
  /** A record without an effect. Once its writer reads it, that writer has read all before it. */
  | { readonly type: "marker" }
  /**
   * Begins an epoch if `seen.epoch` is still in force. Unless it is forced, the leader must also have
   * written nothing since `seen.position`.
   */
  | { readonly type: "bid"; readonly node: number; readonly isForced: boolean }
  /** A marker with messages for the leader of `seen.epoch`. */
  | { readonly type: "messages"; readonly messages: readonly Uint8Array[] }
  /** Commands of the leader of `seen.epoch`. A heartbeat has none. */
  | { readonly type: "commands"; readonly commands: readonly Uint8Array[] };

export interface LogRecord {
  /** A random ID of one start of one node, preceded by its generation. See `formatWriter`. */
  readonly writer: string;
  /** A number that increases with each record of the writer. A copy has the same one. */
  readonly serial: number;
  readonly seen: Seen;
  readonly body: Body;
}

/** Upper bounds of what a record adds to its commands, and to each of them. */
export const OVERHEAD_BYTES = { record: 251, command: 5 };

/** The first byte occurs in no UTF-8 text, and begins no MessagePack value. */
const PREFIX = Buffer.from("\xc1TSOLOG\0", "latin1");
const HEAD_BYTES = PREFIX.length + 4;

const codec = createCodec(
  "an entry on a host's log",
  1,
  record<LogRecord>({
    writer: text,
    serial: whole(),
    seen: record<Seen>({ position: whole(), digest: whole(), epoch: whole() }),
    body: union<Body, "type">("type", {
      marker: [1, record({})],
      bid: [2, record({ node: whole(), isForced: boolean })],
      commands: [3, record({ commands: list(bytes) })],
      messages: [4, record({ messages: list(bytes) })],
    }),
  }),
);

/**
 * Returns `PREFIX`, the big-endian CRC-32 of the rest, and this MessagePack value:
 * `[1, [writer, serial, [position, digest, epoch], [type, fields]]]`.
 */
export function encodeRecord(value: LogRecord): Uint8Array {
  const encoded = codec.encode(value);
  const entry = Buffer.concat([PREFIX, new Uint8Array(4), encoded]);
  entry.writeUInt32BE(crc32(encoded), PREFIX.length);
  return entry;
}

/** An epoch that no bid has. Every release stops at a record whose writer has seen it. */
export const STOP_EPOCH = Number.MAX_SAFE_INTEGER;

/**
 * The markers that no `RecordSender` writes:
 * - `bookmark`: has no effect on a running node. A recovery uses it to find the end.
 * - `seal`: begins the generation of its writer, and stops the nodes of earlier ones.
 * - `alarm`: stops the nodes of its generation, because the log has lost entries.
 *
 * @param position for an alarm, the position through which its writer had applied the log. An
 * alarm of release 0.5.0 has the position 0.
 */
export function encodeMarker(
  kind: "bookmark" | "seal" | "alarm",
  writer: string,
  position = 0,
): Uint8Array {
  const seen = { position, digest: 0, epoch: kind === "bookmark" ? 0 : STOP_EPOCH };
  return encodeRecord({ writer, serial: kind === "alarm" ? 1 : 0, seen, body: { type: "marker" } });
}

export function isBookmark({ serial, seen }: LogRecord): boolean {
  return seen.epoch === 0 && serial === 0;
}

/** Whether a record shows that its writer was leading, or bidding to. */
export function isLeading({ body }: LogRecord): boolean {
  return body.type === "bid" || body.type === "commands";
}

export function isSeal({ serial, seen }: LogRecord): boolean {
  return seen.epoch === STOP_EPOCH && serial === 0;
}

export function isAlarm(record: LogRecord): boolean {
  return record.seen.epoch === STOP_EPOCH && !isSeal(record);
}

/** The generation is a prefix of the writer, so that a recovery needs no new format of records. */
export function formatWriter(generation: number, id: string): string {
  return generation === 0 ? id : `${generation}:${id}`;
}

export function parseGeneration({ writer }: LogRecord): number {
  return Number(/^(\d{1,16}):/.exec(writer)?.[1] ?? 0);
}

export function isRecord(entry: Uint8Array): boolean {
  return PREFIX.equals(entry.subarray(0, PREFIX.length));
}

/** Whether the checksum matches, for an entry for which `isRecord` is true. */
export function isIntact(entry: Uint8Array): boolean {
  const encoded = entry.subarray(HEAD_BYTES);
  const view = new DataView(entry.buffer, entry.byteOffset, entry.length);
  return encoded.length > 0 && view.getUint32(PREFIX.length) === crc32(encoded);
}

/** Decodes an entry for which `isRecord` is true. @throws OracleError TSO_WRONG_FORMAT */
export function decodeRecord(entry: Uint8Array): LogRecord {
  if (isIntact(entry)) return codec.decode(entry.subarray(HEAD_BYTES));
  throw new OracleError("TSO_WRONG_FORMAT", "an entry on the host's log is damaged or truncated");
}

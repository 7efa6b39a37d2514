/** The keys and values of the items: the parts of the state that a store keeps under separate keys. */
import { sameBytes } from "../../../lib/base/encoding/bytes.ts";
import { createFormatsCodec, type Shape } from "../../../lib/base/encoding/shape.ts";
import { changeShape, changeShapeOfFormat3, formatOfChanges } from "../../../oracle/rules/codec.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";
import {
  type ChecksumField,
  DamagedValue,
  decodeStored,
  fillField,
  isChecked,
  MISMATCH,
  matchesField,
  spellChecksum,
} from "./checksums.ts";

/** Serials are padded to this many digits, so that a session's answers sort by serial. */
const SERIAL_DIGITS = String(Number.MAX_SAFE_INTEGER).length;

/**
 * There can be a million claims, and etcd scans every key in a range for each page that it returns.
 * Claims and sessions are therefore spread over folders, which are read one at a time.
 */
export const FOLDERS: readonly string[] = Array.from({ length: 256 }, (_, folder) =>
  folder.toString(16).padStart(2, "0"),
);

/** Encodes items that have separate keys. Names can be long, so they are stored only in the key. */
const itemCodec = createFormatsCodec<OracleChange>(
  "a stored value",
  new Map([
    [1, changeShape as Shape<OracleChange>],
    [3, changeShapeOfFormat3],
  ]),
  (change) => formatOfChanges([change]),
);

/** The first field of a sequence or a claim, `key`, is otherwise unused. */
const CHECKSUM: ChecksumField = { locate: () => 9, encoding: "hex" };
const PLACEHOLDER = "00000000";

export class ItemKeys {
  /** This prefix and the next three contain all items. */
  readonly sequences: Buffer;
  readonly leases: Buffer;
  readonly claims: Buffer;
  readonly sessions: Buffer;
  readonly #prefixBytes: number;

  constructor(prefix: string) {
    this.#prefixBytes = Buffer.byteLength(prefix);
    this.sequences = Buffer.from(`${prefix}seq/`);
    this.leases = Buffer.from(`${prefix}lease/`);
    this.claims = Buffer.from(`${prefix}claim/`);
    this.sessions = Buffer.from(`${prefix}session/`);
  }

  sequence(name: string): Buffer {
    return Buffer.concat([this.sequences, Buffer.from(name)]);
  }

  lease(id: number): Buffer {
    return Buffer.concat([this.leases, Buffer.from(`${id}`)]);
  }

  /** The length prefix distinguishes claim "b/c" of sequence "a" from claim "c" of "a/b". */
  claim(sequence: string, name: string): Buffer {
    const claim = Buffer.from(`${Buffer.byteLength(sequence)}:${sequence}/${name}`);
    return Buffer.concat([this.claims, Buffer.from(`${folderOf(claim)}/`), claim]);
  }

  session(id: number): Buffer {
    return this.#inSession(id, "");
  }

  /** Answers are stored under the key of their session, and sort by serial. */
  answer(id: number, serial: number): Buffer {
    return this.#inSession(id, `/${String(serial).padStart(SERIAL_DIGITS, "0")}`);
  }

  /** Returns the range end for a session and its answers. "0" is the character after "/". */
  endOfSession(id: number): Buffer {
    return this.#inSession(id, "0");
  }

  #inSession(id: number, rest: string): Buffer {
    const folder = FOLDERS[id % FOLDERS.length] ?? "";
    return Buffer.concat([this.sessions, Buffer.from(`${folder}/${id}${rest}`)]);
  }

  /** Returns `undefined` for a change that is not stored under a separate key. */
  keyOf(change: OracleChange): Buffer | undefined {
    switch (change.type) {
      case "sequence":
        return this.sequence(change.key);
      case "lease":
        return this.lease(change.lease.id);
      case "claim":
        return this.claim(change.key, change.name);
      case "session":
        return this.session(change.id);
      case "session-answer":
        return this.answer(change.id, change.serial);
      default:
        return undefined;
    }
  }

  /** @throws DamagedValue, NewerFormat */
  itemIn({ key, value }: { readonly key: Buffer; readonly value: Uint8Array }): OracleChange {
    const item = this.#addNames(decodeStored(itemCodec, key, value), key);
    const hasField = item.type === "sequence" || item.type === "claim";
    if (isChecked(value)) {
      const isIntact = hasField
        ? matchesField(value, CHECKSUM, key.subarray(this.#prefixBytes))
        : sameBytes(value, encodeItem(item));
      if (!isIntact) throw new DamagedValue(`${key}`, MISMATCH);
      if (hasField) return item; // Its checksum covers the key.
    }
    if (this.keyOf(item)?.equals(key)) return item;
    throw new DamagedValue(`${key}`, "it does not match its key");
  }

  /** Returns the name of the sequence that is stored under `key`, if that is a sequence's key. */
  findSequence(key: Buffer): string | undefined {
    const { length } = this.sequences;
    return this.sequences.equals(key.subarray(0, length))
      ? key.toString("utf8", length)
      : undefined;
  }

  #addNames(item: OracleChange, key: Buffer): OracleChange {
    if (item.type === "sequence") return { ...item, key: this.findSequence(key) ?? "" };
    return item.type === "claim" ? { ...item, ...this.#claimIn(key) } : item;
  }

  #claimIn(key: Buffer): { readonly key: string; readonly name: string } {
    const length = this.claims.length + "00/".length;
    const from = key.indexOf(":", length) + 1;
    const end = from + Number(key.toString("latin1", length, from - 1));
    return { key: key.toString("utf8", from, end), name: key.toString("utf8", end + 1) };
  }
}

/** Checksums omit the prefix, so that the keys can be copied to another. */
const WITHOUT_PREFIX = new ItemKeys("");

/** Encodes the value of an item that is stored under a separate key, with its checksum. */
export function encodeItem(change: OracleChange): Uint8Array {
  if (change.type === "sequence") {
    const encoded = itemCodec.encode({ ...change, key: PLACEHOLDER });
    return fillField(encoded, CHECKSUM, WITHOUT_PREFIX.sequence(change.key));
  }
  if (change.type === "claim") {
    const encoded = itemCodec.encode({ ...change, key: PLACEHOLDER, name: "" });
    return fillField(encoded, CHECKSUM, WITHOUT_PREFIX.claim(change.key, change.name));
  }
  return spellChecksum(itemCodec.encode(change));
}

/** This hash is part of the key format and must never change. */
function folderOf(claim: Buffer): string {
  let hash = 0x811c9dc5; // FNV-1a
  for (const byte of claim) hash = Math.imul(hash ^ byte, 0x01000193);
  return FOLDERS[(hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) & 0xff] ?? "";
}

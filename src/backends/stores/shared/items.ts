/** The keys and values of the items: the parts of the state that a store keeps under separate keys. */
import { createFormatsCodec, type Shape } from "../../../lib/base/encoding/shape.ts";
import { changeShape, changeShapeOfFormat3, formatOfChanges } from "../../../oracle/rules/codec.ts";
import type { OracleChange } from "../../../oracle/rules/state.ts";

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

export class ItemKeys {
  /** This prefix and the next three contain all items. */
  readonly sequences: Buffer;
  readonly leases: Buffer;
  readonly claims: Buffer;
  readonly sessions: Buffer;

  constructor(prefix: string) {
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

  /** @throws OracleError TSO_WRONG_FORMAT */
  itemIn({ key, value }: { readonly key: Buffer; readonly value: Uint8Array }): OracleChange {
    const change = itemCodec.decode(value);
    if (change.type === "sequence") {
      return { ...change, key: key.subarray(this.sequences.length).toString() };
    }
    return change.type === "claim" ? { ...change, ...this.#claimIn(key) } : change;
  }

  #claimIn(key: Buffer): { readonly key: string; readonly name: string } {
    const length = this.claims.length + "00/".length;
    const from = key.indexOf(":", length) + 1;
    const end = from + Number(key.toString("latin1", length, from - 1));
    return { key: key.toString("utf8", from, end), name: key.toString("utf8", end + 1) };
  }
}

/** Encodes the value of an item that is stored under a separate key. */
export function encodeItem(change: OracleChange): Uint8Array {
  if (change.type === "sequence") return itemCodec.encode({ ...change, key: "" });
  if (change.type !== "claim") return itemCodec.encode(change);
  return itemCodec.encode({ type: "claim", key: "", name: "", claim: change.claim });
}

/** This hash is part of the key format and must never change. */
function folderOf(claim: Buffer): string {
  let hash = 0x811c9dc5; // FNV-1a
  for (const byte of claim) hash = Math.imul(hash ^ byte, 0x01000193);
  return FOLDERS[(hash ^ (hash >>> 8) ^ (hash >>> 16) ^ (hash >>> 24)) & 0xff] ?? "";
}

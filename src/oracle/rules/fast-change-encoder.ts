/**
 * A fast encoder for the lists of changes in journal entries and snapshots. It produces the same
 * bytes as the generic shapes, which take six times as long. That matters because a commit may
 * contain thousands of claims.
 */
import { enlarged, putAscii } from "../../lib/base/encoding/byte-arrays.ts";
import { pack } from "../../lib/base/encoding/pack.ts";
import { joined } from "../../lib/base/encoding/pieces.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { CLAIMS_FORMAT } from "../../lib/base/member-formats.ts";
import type { Claim } from "./claims/claim.ts";
import { StoredClaim } from "./claims/store.ts";
import { changeShapeOfFormat3 } from "./codec.ts";
import { CLAIM_BYTES_MAX } from "./limits.ts";
import type { OracleChange } from "./state.ts";
import { PHYSICAL_MS_MAX } from "./timestamp.ts";

/** The fast path encodes ASCII strings up to this length. */
const STRING_MAX = 0xff;
/** An upper bound for one change: two strings such as a claim name, four numbers, and framing. */
const CHANGE_BYTES_MAX = 2 * (2 + CLAIM_BYTES_MAX) + 4 * 9 + 8;
const U32_MAX = 0xffff_ffff;
const I64_MAX = 0x7fff_ffff_ffff_ffffn;

/** The scratch buffer for all entries. It grows to the size of the largest one. */
let buffer = new Uint8Array(65_536);
let view = new DataView(buffer.buffer);
let at = 0;

/** Encodes a journal entry that contains these changes. */
export function encodeChangesOp(changes: readonly OracleChange[]): Uint8Array {
  at = 0;
  beginList(2);
  appendNumber(CLAIMS_FORMAT);
  beginCase(1, 1);
  return withChanges(changes);
}

/** Encodes one part of a base. */
export function encodeBaseOp(
  part: number,
  last: boolean,
  changes: readonly OracleChange[],
): Uint8Array {
  at = 0;
  beginList(2);
  appendNumber(CLAIMS_FORMAT);
  beginCase(2, 3);
  appendNumber(part);
  appendNumber(last ? 1 : 0);
  return withChanges(changes);
}

/** Encodes one chunk of a snapshot. See `snapshotChunks`. */
export function encodeChunk(index: number, changes: readonly OracleChange[]): Uint8Array {
  at = 0;
  beginList(2);
  appendNumber(CLAIMS_FORMAT);
  beginCase(1, 2);
  appendNumber(index);
  return withChanges(changes);
}

function withChanges(changes: readonly OracleChange[]): Uint8Array {
  beginList(changes.length);
  for (const change of changes) appendEach(change);
  return buffer.slice(0, at);
}

function appendEach(change: OracleChange): void {
  makeRoom(CHANGE_BYTES_MAX);
  const from = at;
  if (appendChange(change)) return;
  at = from;
  append(joined(pack(changeShapeOfFormat3.write(change))));
}

/** Returns false if the change needs the generic encoder. */
function appendChange(change: OracleChange): boolean {
  switch (change.type) {
    case "clock":
      beginCase(2, 1);
      return appendInteger(change.clock, PHYSICAL_MS_MAX);
    case "sequence":
      beginCase(5, 3);
      return appendString(change.key) && appendU64(change.first) && appendU64(change.next);
    case "claim":
      beginCase(9, 3);
      return appendString(change.key) && appendClaimName(change) && appendClaim(change.claim);
    case "session": {
      const { done, usedAtMs } = change.session;
      beginCase(12, 2);
      if (!appendInteger(change.id)) return false;
      beginList(2);
      return appendInteger(done) && appendInteger(usedAtMs, PHYSICAL_MS_MAX);
    }
    case "session-answer": {
      const { id, serial, outcome } = change;
      beginCase(13, 3);
      if (!appendInteger(id) || !appendInteger(serial) || outcome.type !== "granted") return false;
      const [start] = outcome.starts;
      if (start === undefined || outcome.starts.length > 1) return false;
      beginCase(1, 1);
      beginList(1);
      return appendU64(start);
    }
    default:
      return false;
  }
}

function appendClaimName(change: Extract<OracleChange, { readonly type: "claim" }>): boolean {
  if (!(change instanceof StoredClaim)) return appendString(change.name);
  const end = change.copyName(view, at + 2);
  const length = end - at - 2;
  buffer[at] = 0xc4;
  buffer[at + 1] = length;
  at = end;
  return length <= STRING_MAX;
}

function appendClaim({ first, count, atMs, sinceMs }: Claim): boolean {
  beginList(4);
  if (
    !appendU64(first) ||
    !appendInteger(count, U32_MAX) ||
    !appendInteger(atMs, PHYSICAL_MS_MAX)
  ) {
    return false;
  }
  if (sinceMs !== undefined) return appendInteger(sinceMs);
  buffer[at++] = 0xc0;
  return true;
}

/** Begins a union case with the given tag and number of fields. */
function beginCase(tag: number, fields: number): void {
  beginList(2);
  appendNumber(tag);
  beginList(fields);
}

function beginList(length: number): void {
  if (length < 16) {
    buffer[at++] = 0x90 + length;
    return;
  }
  const isShort = length <= 0xffff;
  buffer[at++] = isShort ? 0xdc : 0xdd;
  if (isShort) view.setUint16(at, length);
  else view.setUint32(at, length);
  at += isShort ? 2 : 4;
}

function appendInteger(value: number, max: number = Number.MAX_SAFE_INTEGER): boolean {
  if (!(Number.isInteger(value) && value >= 0 && value <= max)) return false;
  appendNumber(value);
  return true;
}

function appendNumber(value: number): void {
  if (value <= 0x7f) {
    buffer[at++] = value;
  } else if (value <= 0xff) {
    buffer[at++] = 0xcc;
    buffer[at++] = value;
  } else if (value <= 0xffff) {
    buffer[at++] = 0xcd;
    view.setUint16(at, value);
    at += 2;
  } else if (value <= U32_MAX) {
    buffer[at++] = 0xce;
    view.setUint32(at, value);
    at += 4;
  } else {
    buffer[at++] = 0xcb;
    view.setFloat64(at, value);
    at += 8;
  }
}

function appendU64(value: bigint): boolean {
  if (!(value >= 0n && value <= U64_MAX)) return false;
  buffer[at++] = value > I64_MAX ? 0xcf : 0xd3;
  view.setBigUint64(at, value);
  at += 8;
  return true;
}

function appendString(text: string): boolean {
  const { length } = text;
  if (length > STRING_MAX) return false;
  buffer[at] = 0xc4;
  buffer[at + 1] = length;
  at = putAscii(buffer, at + 2, text);
  return at >= 0;
}

function append(bytes: Uint8Array): void {
  makeRoom(bytes.length);
  buffer.set(bytes, at);
  at += bytes.length;
}

function makeRoom(length: number): void {
  if (at + length <= buffer.length) return;
  buffer = enlarged(buffer, at + length);
  view = new DataView(buffer.buffer);
}

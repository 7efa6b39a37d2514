/**
 * The command for claims that came together, and its outcome, encoded and decoded by hand: to the
 * same bytes as the shapes, in a tenth of the time. A log does both for each of them on every node.
 */
import { decodeUtf8Strict } from "../../base/bytes.ts";
import { epochFromParts } from "../../base/epoch.ts";
import { hashOfAscii } from "../../base/hash.ts";
import { hasAt, isRepeated, putUint64, repeat, viewOf } from "../../base/octets.ts";
import { AllGranted, AsciiClaims, AsciiClaimsCommand, type Names } from "./ascii-claims.ts";
import { commandCodec, outcomeCodec } from "./codec.ts";
import type { OracleCommand, OracleOutcome } from "./command.ts";

const I64_MAX = 0x7fff_ffff_ffff_ffffn;
const BYTES = 0xc4;
const SHORT_LIST = 0x90;
const LIST = 0xdc;
const NONE = 0xc0;
const FALSE = 0xc2;

/** Format 3, case 11 with three fields, and an epoch of two numbers. */
const COMMAND_HEAD = Uint8Array.of(0x92, 3, 0x92, 11, 0x93, 0x92, 0xd3);
const EPOCH = { hi: 7, lo: 16 };
const NOW = 25;
const REQUESTS = 33;
/** Case 1 with three fields, and a list of one block. */
const REQUEST_HEAD = Uint8Array.of(0x92, 1, 0x93, 0x91, 0x92, BYTES);

/** Format 3, and case 12 with a list. */
const OUTCOME_HEAD = Uint8Array.of(0x92, 3, 0x92, 12, 0x91);
/** Case 1: a list of one number, and that it was granted now. */
const ANSWER_HEAD = Uint8Array.of(0x92, 1, 0x92, 0x91, 0xd3);
const ANSWER_OCTETS = 14;
const FIRST_ANSWER = { short: 6, long: 8 };

export function encodeCommand(command: OracleCommand): Uint8Array {
  return (
    (command instanceof AsciiClaimsCommand ? encodeClaims(command) : undefined) ??
    commandCodec.encode(command)
  );
}

/** Throws as the codec of the shapes does. */
export function decodeCommand(bytes: Uint8Array): OracleCommand {
  return decodeClaims(bytes) ?? commandCodec.decode(bytes);
}

export function encodeOutcome(outcome: OracleOutcome): Uint8Array {
  return (
    (outcome instanceof AllGranted ? encodeGranted(outcome) : undefined) ??
    outcomeCodec.encode(outcome)
  );
}

/** That of `command`. */
export function decodeOutcome(bytes: Uint8Array, command: OracleCommand): OracleOutcome {
  if (!(command instanceof AsciiClaimsCommand)) return outcomeCodec.decode(bytes);
  return decodeGranted(bytes, command.claims) ?? outcomeCodec.decode(bytes);
}

/** `undefined` where a length is too large for the usual octets. */
function encodeClaims({ claims, epoch, now }: AsciiClaimsCommand): Uint8Array | undefined {
  const { blocks, length } = claims;
  if (length > 0xffff) return undefined;
  let names = 0;
  for (let index = 0; index < length; index++) {
    if (claims.lengthOf(index) > 0xff) return undefined;
    names += claims.lengthOf(index);
  }
  const type = "claim-blocks";
  const one = commandCodec.encode({
    type,
    epoch,
    now,
    requests: [{ type: "claim", blocks, name: "" }],
  });
  if (!hasUsualHead(one)) return undefined;
  const request = one.subarray(REQUESTS + 1, -3); // without its empty name and its missing date
  const headOctets = REQUESTS + (length < 16 ? 1 : 3);
  const octets = new Uint8Array(headOctets + length * (request.length + 3) + names);
  const view = viewOf(octets);
  octets.set(one.subarray(0, REQUESTS));
  let at = putListHead(octets, REQUESTS, length);
  if (length > 0) octets.set(request, at);
  for (let index = 0; index < length; index++) {
    at = repeat(view, headOctets, request.length, at);
    const end = claims.copyName(index, view, at + 2);
    octets[at] = BYTES;
    octets[at + 1] = end - at - 2;
    octets[end] = NONE;
    at = end + 1;
  }
  return octets;
}

/** `undefined` for all that is not certainly such a command. */
function decodeClaims(bytes: Uint8Array): AsciiClaimsCommand | undefined {
  if (!hasUsualHead(bytes)) return undefined;
  const view = viewOf(bytes);
  const [hi, lo] = [view.getBigUint64(EPOCH.hi), view.getBigUint64(EPOCH.lo)];
  const now = view.getFloat64(NOW);
  const isUsual = hi <= I64_MAX && lo <= I64_MAX && Number.isSafeInteger(now) && now > 0;
  const list = isUsual ? listAt(bytes, REQUESTS) : undefined;
  const first = list === undefined ? undefined : requestAt(bytes, list.from);
  if (list === undefined || first === undefined) return undefined;

  const column = () => new Array<number>(list.length);
  const names: Names = { from: column(), end: column(), hashes: column() };
  let at = list.from;
  for (let index = 0; index < list.length; index++) {
    const from = at + first.headOctets + 2;
    const end = from + (bytes[from - 1] ?? 0);
    const isAlike =
      end < bytes.length &&
      bytes[from - 2] === BYTES &&
      bytes[end] === NONE &&
      isRepeated(view, list.from, first.headOctets, at);
    const hash = isAlike ? hashOfAscii(view, from, end) : undefined;
    if (hash === undefined) return undefined;
    names.from[index] = from;
    names.end[index] = end;
    names.hashes[index] = hash;
    at = end + 1;
  }
  if (at !== bytes.length) return undefined;
  const claims = new AsciiClaims([first.block], bytes, names);
  return new AsciiClaimsCommand(claims, { epoch: epochFromParts(hi, lo), now });
}

/** Whether the epoch and the clock take as many octets as they do on a real log. */
function hasUsualHead(bytes: Uint8Array): boolean {
  return (
    bytes.length > REQUESTS &&
    hasAt(bytes, 0, COMMAND_HEAD) &&
    bytes[EPOCH.lo - 1] === 0xd3 &&
    bytes[NOW - 1] === 0xcb
  );
}

/** Its block, and how many octets are before its name. */
function requestAt(bytes: Uint8Array, at: number) {
  if (!hasAt(bytes, at, REQUEST_HEAD)) return undefined;
  const keyAt = at + REQUEST_HEAD.length + 1;
  const countAt = keyAt + (bytes[keyAt - 1] ?? 0);
  const count = bytes[countAt] ?? 0x80;
  const key = decodeUtf8Strict(bytes.subarray(keyAt, countAt));
  if (key === undefined || count >= 0x80) return undefined;
  return { block: { key, count }, headOctets: countAt + 1 - at };
}

/** `undefined` for values beyond the safe integers. */
function encodeGranted({ first, count, length }: AllGranted): Uint8Array | undefined {
  if (first + BigInt(count) * BigInt(length) > Number.MAX_SAFE_INTEGER) return undefined;
  const from = length < 16 ? FIRST_ANSWER.short : FIRST_ANSWER.long;
  const octets = new Uint8Array(from + length * ANSWER_OCTETS);
  const view = viewOf(octets);
  putListHead(octets, put(octets, 0, OUTCOME_HEAD), length);
  put(octets, from, ANSWER_HEAD);
  const start = Number(first);
  for (let index = 0; index < length; index++) {
    const at = repeat(view, from, ANSWER_HEAD.length, from + index * ANSWER_OCTETS);
    putUint64(view, at, start + index * count);
    octets[at + 8] = FALSE;
  }
  return octets;
}

/** `undefined` unless each claim got the values after those of the one before. */
function decodeGranted(bytes: Uint8Array, { blocks, length }: AsciiClaims): AllGranted | undefined {
  const list = hasAt(bytes, 0, OUTCOME_HEAD) ? listAt(bytes, OUTCOME_HEAD.length) : undefined;
  if (list?.length !== length) return undefined;
  const { from } = list;
  if (bytes.length !== from + length * ANSWER_OCTETS || !hasAt(bytes, from, ANSWER_HEAD))
    return undefined;
  const view = viewOf(bytes);
  const count = blocks[0]?.count ?? 0;
  const first = uint64At(view, from + ANSWER_HEAD.length);
  if (first + count * length > Number.MAX_SAFE_INTEGER) return undefined;
  for (let index = 0; index < length; index++) {
    const at = from + index * ANSWER_OCTETS;
    const isNext =
      isRepeated(view, from, ANSWER_HEAD.length, at) &&
      uint64At(view, at + ANSWER_HEAD.length) === first + index * count &&
      bytes[at + ANSWER_OCTETS - 1] === FALSE;
    if (!isNext) return undefined;
  }
  return new AllGranted(BigInt(first), count, length);
}

/** Exact for safe integers. */
function uint64At(view: DataView, at: number): number {
  return view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4);
}

function listAt(
  bytes: Uint8Array,
  at: number,
): { readonly length: number; readonly from: number } | undefined {
  const head = bytes[at] ?? 0;
  if (head > SHORT_LIST && head < SHORT_LIST + 16)
    return { length: head - SHORT_LIST, from: at + 1 };
  const length = 0x100 * (bytes[at + 1] ?? 0) + (bytes[at + 2] ?? 0);
  return head === LIST && length > 0 ? { length, from: at + 3 } : undefined;
}

/** Returns where it ends. */
function putListHead(octets: Uint8Array, at: number, length: number): number {
  return length < 16
    ? put(octets, at, [SHORT_LIST + length])
    : put(octets, at, [LIST, length >>> 8, length & 0xff]);
}

function put(octets: Uint8Array, at: number, bytes: ArrayLike<number>): number {
  for (let index = 0; index < bytes.length; index++) octets[at + index] = bytes[index] ?? 0;
  return at + bytes.length;
}

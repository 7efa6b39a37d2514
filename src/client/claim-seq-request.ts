/**
 * Requests of `ClaimSeq`. The usual ones are not encoded by the generated code, but to the same
 * bytes: a call may have a thousand.
 */
import { putVarint } from "../base/octets.ts";
import {
  type ClaimedBlocks,
  ClaimSeqRequest,
  type SeqBlock,
} from "../gen/tsoracle/node/v1/node.ts";
import { encodeInSession, type RequestInSession } from "./requests-in-session.ts";

/** As on the wire, but with safe integers: a conversion costs as much as encoding the request. */
export interface AskedBlocks extends RequestInSession {
  readonly claim: string;
  readonly sinceMs: number | undefined;
}

export interface ClaimSeqCall {
  readonly requests: readonly AskedBlocks[];
}

/** Field tags, as characters. */
const TAG = { request: "\n", block: "\n", key: "\n", count: "\x10", claim: "\x12", since: "\x18" };
/** Dates from 1971 to 2109 take six octets. They are not ASCII, so they are written afterwards. */
const DATE = { octets: 6, from: 2 ** 35, below: 2 ** 42 };
const ROOM_FOR_DATE = TAG.since.padEnd(1 + DATE.octets);

/**
 * Bounds on one call, which is one entry of a log: a server takes no more requests, and a log no
 * larger entry. `units`: UTF-16 units of keys and claims, of at most 3 bytes each.
 */
const CALL_MAX = { requests: 1_024, blocks: 8_192, units: 262_144 };

/** Divides those that wait together into as few calls as possible, in order. */
export function inCalls<T extends AskedBlocks>(waiting: readonly T[]): readonly (readonly T[])[] {
  const calls: (readonly T[])[] = [];
  let [from, blocks, units] = [0, 0, 0];
  for (let at = 0; at < waiting.length; at++) {
    const request = waiting[at] as T;
    let { length } = request.claim;
    for (const { key } of request.blocks) length += key.length;
    blocks += request.blocks.length;
    units += length;
    const fits =
      at - from < CALL_MAX.requests && blocks <= CALL_MAX.blocks && units <= CALL_MAX.units;
    if (at > from && !fits) {
      calls.push(waiting.slice(from, at));
      [from, blocks, units] = [at, request.blocks.length, length];
    }
  }
  calls.push(waiting.slice(from));
  return calls;
}

const encoder = new TextEncoder();

export function encodeClaimSeq({ requests }: ClaimSeqCall): Uint8Array {
  const areInSession = requests.every(isInSession);
  return (
    (areInSession ? encodeInSession(requests) : encodeClaims(requests)) ??
    ClaimSeqRequest.encode({ requests: requests.map(messageOf) }).finish()
  );
}

function isInSession({ claim, sinceMs }: AskedBlocks): boolean {
  return claim === "" && sinceMs === undefined;
}

function messageOf({ blocks, claim, sinceMs, session }: AskedBlocks): ClaimedBlocks {
  return {
    blocks: [...blocks],
    claim,
    sinceMs: sinceMs === undefined ? undefined : BigInt(sinceMs),
    session: session && {
      id: BigInt(session.id),
      serial: BigInt(session.serial),
      done: BigInt(session.done),
    },
  };
}

/**
 * Writes the call as a text, whose characters become its octets: several times as fast as writing
 * these. Returns `undefined` for all but claims in ASCII, for one block each.
 */
function encodeClaims(requests: readonly AskedBlocks[]): Uint8Array | undefined {
  let text = "";
  let latest: SeqBlock | undefined;
  /** What is between two claims, by the second's length and their dates. Most share a block. */
  let heads: string[] = [];
  let hasDates = false;
  /** What follows the claim before. */
  let tail = "";
  for (const { blocks, claim, sinceMs, session } of requests) {
    const block = blocks[0];
    if (block === undefined || blocks.length > 1) return undefined;
    if (claim === "" || session !== undefined) return undefined;
    const isDated = sinceMs !== undefined;
    if (isDated && (sinceMs < DATE.from || sinceMs >= DATE.below)) return undefined;
    hasDates ||= isDated;
    if (block.key !== latest?.key || block.count !== latest.count) {
      latest = block;
      heads = [];
    }
    const kind = 4 * claim.length + (isDated ? 2 : 0) + (tail === "" ? 0 : 1);
    const head = heads[kind] ?? headOf(tail, block, claim, isDated);
    if (head === undefined) return undefined;
    heads[kind] = head;
    text = text + head + claim; // a chain is flattened faster than a tree
    tail = isDated ? ROOM_FOR_DATE : "";
  }
  text += tail;
  const octets = new Uint8Array(text.length); // room for ASCII only
  if (encoder.encodeInto(text, octets).read !== text.length) return undefined;
  if (hasDates) putDates(octets, requests);
  return octets;
}

function putDates(octets: Uint8Array, requests: readonly AskedBlocks[]): void {
  let end = 0;
  for (let index = 0; index < requests.length; index++) {
    const { sinceMs } = requests[index] as AskedBlocks;
    end += 2 + (octets[end + 1] ?? 0);
    if (sinceMs !== undefined) putVarint(octets, end - DATE.octets, sinceMs);
  }
}

/** `undefined` where one of its numbers takes more than seven bits, or would be left out. */
function headOf(
  tail: string,
  { key, count }: SeqBlock,
  claim: string,
  isDated: boolean,
): string | undefined {
  const block = TAG.key + char(key.length) + key + TAG.count + char(count);
  const beforeClaim = TAG.block + char(block.length) + block + TAG.claim + char(claim.length);
  const length = beforeClaim.length + claim.length + (isDated ? ROOM_FOR_DATE.length : 0);
  const isUsual = key !== "" && count > 0 && count < 0x80 && length < 0x80;
  // `join` makes one piece, and `+` a tree that is walked again for each claim
  return isUsual ? [tail, TAG.request, char(length), beforeClaim].join("") : undefined;
}

function char(code: number): string {
  return String.fromCharCode(code);
}

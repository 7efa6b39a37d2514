/**
 * Requests of `ClaimSeq`. The usual ones are not encoded by the generated code, but to the same
 * bytes: a call may have a thousand.
 */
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
const TAG = { request: "\n", block: "\n", key: "\n", count: "\x10", claim: "\x12" };

/**
 * Bounds on one call, which is one entry of a log: a server takes no more requests, and a log no
 * larger entry. `units`: UTF-16 units of keys and claims, of at most 3 bytes each.
 */
const CALL_MAX = { requests: 1_024, blocks: 8_192, units: 262_144 };

/** Divides those that wait together into as few calls as possible, in order. */
export function inCalls<T extends { readonly request: AskedBlocks }>(
  waiting: readonly T[],
): readonly (readonly T[])[] {
  const calls: T[][] = [];
  let call: T[] = [];
  let [blocks, units] = [0, 0];
  for (const each of waiting) {
    const { request } = each;
    const length = request.blocks.reduce(withKey, request.claim.length);
    blocks += request.blocks.length;
    units += length;
    const fits =
      call.length < CALL_MAX.requests && blocks <= CALL_MAX.blocks && units <= CALL_MAX.units;
    if (call.length > 0 && !fits) {
      calls.push(call);
      call = [];
      [blocks, units] = [request.blocks.length, length];
    }
    call.push(each);
  }
  calls.push(call);
  return calls;
}

function withKey(units: number, { key }: SeqBlock): number {
  return units + key.length;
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
 * these. Returns `undefined` for all but claims without a date, for one block each, in ASCII.
 */
function encodeClaims(requests: readonly AskedBlocks[]): Uint8Array | undefined {
  let text = "";
  let latest: SeqBlock | undefined;
  /** What is before a claim, by its length. Most are for the same block. */
  let heads: string[] = [];
  for (const { blocks, claim, sinceMs, session } of requests) {
    const block = blocks[0];
    if (block === undefined || blocks.length > 1) return undefined;
    if (claim === "" || sinceMs !== undefined || session !== undefined) return undefined;
    if (block.key !== latest?.key || block.count !== latest.count) {
      latest = block;
      heads = [];
    }
    const head = heads[claim.length] ?? headOf(block, claim);
    if (head === undefined) return undefined;
    heads[claim.length] = head;
    text = text + head + claim; // a chain is flattened faster than a tree
  }
  const octets = new Uint8Array(text.length); // room for ASCII only
  return encoder.encodeInto(text, octets).read === text.length ? octets : undefined;
}

/** `undefined` where one of its numbers takes more than seven bits, or would be left out. */
function headOf({ key, count }: SeqBlock, claim: string): string | undefined {
  const block = TAG.key + char(key.length) + key + TAG.count + char(count);
  const beforeClaim = TAG.block + char(block.length) + block + TAG.claim + char(claim.length);
  const length = beforeClaim.length + claim.length;
  const isUsual = key !== "" && count > 0 && count < 0x80 && length < 0x80;
  return isUsual ? TAG.request + char(length) + beforeClaim : undefined;
}

function char(code: number): string {
  return String.fromCharCode(code);
}

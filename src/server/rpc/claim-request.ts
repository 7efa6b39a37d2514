/** The usual requests of `ClaimSeq` are decoded by hand, because a call may have a thousand. */

import { hasAt, isRepeated, varintAt, viewOf } from "../../base/encoding/octets.ts";
import { isUtf8, textOfUtf8 } from "../../base/encoding/utf8.ts";
import { ClaimSeqRequest, type SeqBlock } from "../../gen/tsoracle/node/v1/node.ts";
import type { ClaimRequest } from "../../oracle/rules/claims/commands.ts";
import { DATE_MAX, UNDATED } from "../../oracle/rules/claims/dates.ts";
import { NAME_MAX, Names } from "../../oracle/rules/claims/names.ts";
import { type Asked, ClaimsTogether } from "../../oracle/rules/claims/together.ts";
import { readGetSeq } from "./get-seq.ts";
import { type Received, strictly } from "./request.ts";

/** Field tags. */
const TAG = { request: 0x0a, block: 0x0a, claim: 0x12, since: 0x18, session: 0x22 };
/** Where the block of a request begins: two tags and two lengths are before it. */
const BLOCK_AT = 4;
const SESSION_TAGS = [0x08, 0x10, 0x18] as const;

const readGenerated = strictly(ClaimSeqRequest, 1);

/** `asked`: the requests as the rules take them, each of them well-formed. */
export type ClaimSeqMessage = { readonly asked: Asked } | ClaimSeqRequest;

/**
 * Decodes requests for a block of one sequence each, with a claim or a session, to what
 * the generated code would read. All others go to the generated code, as do dates among requests
 * for different blocks.
 * @param bytes must not change any more
 */
export function readClaimSeq(bytes: Uint8Array): Received<ClaimSeqMessage> {
  const asked = claimsForOneBlock(bytes) ?? usualRequests(bytes);
  return asked === undefined ? readGenerated(bytes) : { type: "read", request: { asked } };
}

/** `undefined` unless all are claims for the same block. */
function claimsForOneBlock(bytes: Uint8Array): ClaimsTogether | undefined {
  const blockAt = contentOf(bytes, 0);
  const blockOctets = endOf(bytes, blockAt) - blockAt;
  if (bytes[blockAt] !== TAG.block || bytes[blockAt + blockOctets] !== TAG.claim) return undefined;
  const block = readGetSeq(bytes.subarray(contentOf(bytes, blockAt), blockAt + blockOctets));
  if (block.type === "malformed" || blockOctets < 4) return undefined;
  const view = viewOf(bytes);
  let count = 0;
  for (let at = 0; at < bytes.length; at = endOf(bytes, at)) count += 1;
  const names = new Names(count);
  let dates: number[] | undefined;
  for (let index = 0, at = 0; index < count; index++) {
    const next = endOf(bytes, at);
    const claimAt = contentOf(bytes, at) + blockOctets;
    const from = contentOf(bytes, claimAt);
    const end = endOf(bytes, claimAt);
    const isClaim =
      bytes[at] === TAG.request &&
      bytes[claimAt] === TAG.claim &&
      end <= next &&
      next <= bytes.length &&
      end - from <= NAME_MAX &&
      isRepeated(view, blockAt, blockOctets, claimAt - blockOctets);
    if (!isClaim || !names.set(index, view, from, end)) return undefined;
    if (end < next) {
      const date = dateAt(bytes, end, next);
      if (date === undefined) return undefined;
      dates ??= new Array<number>(count).fill(UNDATED);
      dates[index] = date;
    }
    at = next;
  }
  return new ClaimsTogether([block.request], bytes, names, dates);
}

/** Where the content of a field begins, after a tag and a length of one octet or two. */
function contentOf(bytes: Uint8Array, at: number): number {
  return (bytes[at + 1] ?? 0) < 0x80 ? at + 2 : at + 3;
}

/** Where it ends; beyond all bytes if its length has more octets. */
function endOf(bytes: Uint8Array, at: number): number {
  const low = bytes[at + 1] ?? 0;
  if (low < 0x80) return at + 2 + low;
  const high = bytes[at + 2] ?? 0;
  return high < 0x80 ? at + 3 + (low - 0x80) + 0x80 * high : bytes.length + 1;
}

/** `undefined` unless exactly these octets are the field with a date. */
function dateAt(bytes: Uint8Array, from: number, end: number): number | undefined {
  const date = bytes[from] === TAG.since ? varintAt(bytes, from + 1, end - from - 1) : -1;
  return date >= 0 && date <= DATE_MAX ? date : undefined;
}

function usualRequests(bytes: Uint8Array): readonly ClaimRequest[] | undefined {
  const requests: ClaimRequest[] = [];
  let known: { readonly octets: Uint8Array; readonly blocks: SeqBlock[] } | undefined;
  for (let at = 0; at < bytes.length; ) {
    const parts = partsAt(bytes, at);
    if (parts === undefined) return undefined;
    const { blockEnd, end } = parts;
    const [blockAt, ownAt] = [at + BLOCK_AT, blockEnd + 2];
    // most ask for the same as the one before
    if (
      known === undefined ||
      blockEnd - blockAt !== known.octets.length ||
      !hasAt(bytes, blockAt, known.octets)
    ) {
      const octets = bytes.subarray(blockAt, blockEnd);
      const block = readGetSeq(octets);
      if (block.type === "malformed") return undefined;
      known = { octets, blocks: [block.request] };
    }
    const { blocks } = known;
    if (bytes[blockEnd] === TAG.claim) {
      if (!isUtf8(viewOf(bytes), ownAt, end)) return undefined;
      const name = textOfUtf8(bytes.subarray(ownAt, end));
      requests.push({ type: "claim", blocks, name, sinceMs: undefined });
    } else if (bytes[blockEnd] === TAG.session) {
      const request = inSession(blocks, bytes, ownAt, end);
      if (request === undefined) return undefined;
      requests.push(request);
    } else return undefined;
    at = end;
  }
  return requests;
}

/** The ends of a request and its block; `undefined` unless one more field follows the block. */
function partsAt(
  bytes: Uint8Array,
  at: number,
): { readonly blockEnd: number; readonly end: number } | undefined {
  // A length of more than one octet would reach beyond `end`: all are within this one.
  const end = at + 2 + (bytes[at + 1] ?? 0);
  const blockEnd = at + BLOCK_AT + (bytes[at + 3] ?? 0);
  const isUsual =
    bytes[at] === TAG.request &&
    (bytes[at + 1] ?? 0) < 0x80 &&
    bytes[at + 2] === TAG.block &&
    end === blockEnd + 2 + (bytes[blockEnd + 1] ?? 0) &&
    end <= bytes.length;
  return isUsual ? { blockEnd, end } : undefined;
}

/** `undefined` unless all three numbers are there, and each is in its range. */
function inSession(
  blocks: readonly SeqBlock[],
  bytes: Uint8Array,
  from: number,
  end: number,
): ClaimRequest | undefined {
  const numbers: number[] = [];
  let at = from;
  for (const tag of SESSION_TAGS) {
    if (bytes[at++] !== tag) return undefined;
    let number = 0;
    for (let unit = 1; ; unit *= 0x80) {
      const octet = bytes[at++] ?? 0;
      number += (octet & 0x7f) * unit;
      if (octet < 0x80) break;
      if (unit >= 2 ** 49) return undefined;
    }
    if (number > Number.MAX_SAFE_INTEGER) return undefined;
    numbers.push(number);
  }
  const [id = 0, serial = 0, done = 0] = numbers;
  const isValid = at === end && id > 0 && done < serial;
  return isValid ? { type: "session", blocks, id, serial, done } : undefined;
}

/**
 * Requests of `ClaimSeq` with a claim. The call is written as a text, whose characters become its
 * octets: several times as fast as writing these. Numbers that would not be ASCII have spaces in
 * the text, and are written afterwards.
 */
import { putVarint } from "../../base/encoding/octets.ts";
import type { BlockRequest } from "../arguments.ts";
import type { RequestInSession } from "./requests-in-session.ts";

/** As on the wire, but with safe integers: a conversion costs as much as encoding the request. */
export interface AskedBlocks extends RequestInSession {
  readonly claim: string;
  readonly sinceMs: number | undefined;
}

/** What is before a claim. Most claims of a call share one. */
interface Head {
  /** With the room for the date of the claim before. */
  readonly text: string;
  /** A character for each octet, where `text` has only room for them. */
  readonly octets: string | undefined;
  /** Of the whole request. */
  readonly length: number;
}

/** Field tags, as characters. */
const TAG = { request: "\n", block: "\n", key: "\n", count: "\x10", claim: "\x12", since: "\x18" };
/** Dates from 1971 to 2109 take six octets. */
const DATE = { octets: 6, from: 2 ** 35, below: 2 ** 42 };
const ROOM_FOR_DATE = TAG.since.padEnd(1 + DATE.octets);

const encoder = new TextEncoder();

/** Returns `undefined` for all but claims for one block each. */
export function encodeClaims(requests: readonly AskedBlocks[]): Uint8Array | undefined {
  const seemAscii = isAscii(requests[0]?.claim ?? "");
  return (seemAscii ? encoded(requests, true) : undefined) ?? encoded(requests, false);
}

/** @param areAscii saves counting octets; the result is `undefined` where they are not */
function encoded(requests: readonly AskedBlocks[], areAscii: boolean): Uint8Array | undefined {
  const heads = new Array<Head>(requests.length);
  let [text, length, isWhole] = ["", 0, true];
  let latest: BlockRequest | undefined;
  /** The heads for that block, by the length of the claim and the dates around it. */
  let known: Head[] = [];
  /** What follows the claim before. */
  let tail = "";
  for (let index = 0; index < requests.length; index++) {
    const request = requests[index] as AskedBlocks;
    if (!isUsual(request)) return undefined;
    const { claim } = request;
    const block = request.blocks[0] as BlockRequest;
    if (block.key !== latest?.key || block.count !== latest.count) [latest, known] = [block, []];
    const isDated = request.sinceMs !== undefined;
    const claimOctets = areAscii ? claim.length : Buffer.byteLength(claim);
    const kind = 4 * claimOctets + (isDated ? 2 : 0) + (tail === "" ? 0 : 1);
    known[kind] ??= headOf(tail, block, claimOctets, isDated);
    const head = known[kind];
    heads[index] = head;
    text = text + head.text + claim; // a chain is flattened faster than a tree
    length += head.length;
    isWhole &&= !isDated && head.octets === undefined;
    tail = isDated ? ROOM_FOR_DATE : "";
  }
  text += tail;
  const octets = new Uint8Array(length);
  if (encoder.encodeInto(text, octets).read !== text.length) return undefined;
  if (!isWhole) fillRoom(octets, requests, heads);
  return octets;
}

/** The generated code leaves out what is empty or 0. */
function isUsual({ blocks, claim, sinceMs, session }: AskedBlocks): boolean {
  const block = blocks[0];
  if (block === undefined || blocks.length > 1 || session !== undefined) return false;
  const isDateUsual = sinceMs === undefined || (sinceMs >= DATE.from && sinceMs < DATE.below);
  return isDateUsual && claim !== "" && block.key !== "" && block.count > 0;
}

function fillRoom(
  octets: Uint8Array,
  requests: readonly AskedBlocks[],
  heads: readonly Head[],
): void {
  for (let index = 0, at = 0; index < requests.length; index++) {
    const { octets: head = "", length } = heads[index] as Head;
    for (let place = 0; place < head.length; place++) octets[at + place] = head.charCodeAt(place);
    at += length;
    const { sinceMs } = requests[index] as AskedBlocks;
    if (sinceMs !== undefined) putVarint(octets, at - DATE.octets, sinceMs);
  }
}

function headOf(
  tail: string,
  { key, count }: BlockRequest,
  claimOctets: number,
  isDated: boolean,
): Head {
  const keyOctets = isAscii(key) ? key : Buffer.from(key).toString("latin1");
  const block = TAG.key + varint(keyOctets.length) + keyOctets + TAG.count + varint(count);
  const beforeClaim = TAG.block + varint(block.length) + block + TAG.claim + varint(claimOctets);
  const rest = claimOctets + (isDated ? ROOM_FOR_DATE.length : 0);
  // `join` makes one piece, and `+` a tree that is walked again for each claim
  const octets = [TAG.request, varint(beforeClaim.length + rest), beforeClaim].join("");
  const length = octets.length + rest;
  return isAscii(octets)
    ? { text: [tail, octets].join(""), octets: undefined, length }
    : { text: [tail, " ".repeat(octets.length)].join(""), octets, length };
}

/** Of 32 bits, with a character for each octet. */
function varint(number: number): string {
  if (number < 0x80) return String.fromCharCode(number);
  return String.fromCharCode(0x80 | (number & 0x7f)) + varint(number >>> 7);
}

function isAscii(text: string): boolean {
  return Buffer.byteLength(text) === text.length;
}

/** Requests of `ClaimSeq` that belong to a session, written octet by octet. */
import { enlarged, putAscii, putVarint } from "../../base/encoding/octets.ts";
import type { BlockRequest } from "../arguments.ts";

export interface RequestInSession {
  readonly blocks: readonly BlockRequest[];
  readonly session:
    | { readonly id: number; readonly serial: number; readonly done: number }
    | undefined;
}

/** Field tags. */
const TAG = { request: 0x0a, block: 0x0a, session: 0x22 };
const BLOCK = { key: 0x0a, count: 0x10 };
const SESSION = { id: 0x08, serial: 0x10, done: 0x18 };
/** Characters of a key. With fewer, every length takes one octet. */
const TEXT_MAX = 80;
const REQUEST_OCTETS_MAX = 130;

/** Every call is written here first, so it grows to the longest one. */
let octets = new Uint8Array(16_384);
let at = 0;

/** Returns `undefined` for all but one block of one sequence each, with a key in ASCII. */
export function encodeInSession(requests: readonly RequestInSession[]): Uint8Array | undefined {
  at = 0;
  for (const request of requests) if (!append(request)) return undefined;
  return octets.slice(0, at);
}

function append({ blocks, session }: RequestInSession): boolean {
  const [block] = blocks;
  if (block === undefined || blocks.length > 1 || block.key.length > TEXT_MAX) return false;
  if (session === undefined) return false;
  if (at + REQUEST_OCTETS_MAX > octets.length) octets = enlarged(octets, at + REQUEST_OCTETS_MAX);
  const request = begin(TAG.request);
  const inner = begin(TAG.block);
  if (!appendKey(block.key)) return false;
  appendNumber(BLOCK.count, block.count);
  end(inner);
  const own = begin(TAG.session);
  appendNumber(SESSION.id, session.id);
  appendNumber(SESSION.serial, session.serial);
  appendNumber(SESSION.done, session.done);
  end(own);
  end(request);
  return true;
}

/** Begins a field whose length is known at its end, in one octet. Returns where it begins. */
function begin(tag: number): number {
  octets[at] = tag;
  at += 2;
  return at;
}

function end(from: number): void {
  octets[from - 1] = at - from;
}

/** Returns false for text that is not ASCII. */
function appendKey(key: string): boolean {
  if (key === "") return true;
  octets[at] = BLOCK.key;
  octets[at + 1] = key.length;
  at = putAscii(octets, at + 2, key);
  return at >= 0;
}

/** A safe integer. */
function appendNumber(tag: number, number: number): void {
  if (number === 0) return;
  octets[at++] = tag;
  at = putVarint(octets, at, number);
}

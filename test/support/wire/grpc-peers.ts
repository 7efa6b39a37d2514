/**
 * What the tests share that hold our gRPC against that of others: a service of octets, and a way to
 * see that a stream stands still.
 */
import { createHash } from "node:crypto";

export const UNARY = "/interop.Test/Unary";
export const STREAM = "/interop.Test/Stream";

/**
 * Whitespace at both ends, characters of two, three and four octets, and what the escapes are made
 * of.
 */
export const SPECIAL_MESSAGE = "\t\ntest 100 % with whitespace\r\nand Unicode é ☺ 😈 %41 \t\n ";

/** Of the interop case `large_unary`: more than the first windows of HTTP/2, both ways. */
export const LARGE = { request: 271_828, response: 314_159 };

/** Of the interop case `ping_pong`. */
export const TURNS = [
  { request: 27_182, response: 31_415 },
  { request: 8, response: 9 },
  { request: 1_828, response: 2_653 },
  { request: 45_904, response: 58_979 },
];

/** For grpc-js, which wants messages turned into octets: they are. */
export const asBuffer = (octets: Uint8Array): Buffer => Buffer.from(octets);

/** `length` octets that are not the same when a part of them is lost, repeated or moved. */
export function pattern(length: number, seed = 0): Buffer {
  const octets = Buffer.alloc(length);
  let state = seed + 1;
  for (let at = 0; at < length; at++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) | 0;
    octets[at] = state >>> 16;
  }
  return octets;
}

/** Messages as short strings, because comparing their octets would take seconds. */
export function marks(messages: readonly Uint8Array[]): readonly string[] {
  return messages.map(
    (message) =>
      `${message.length} octets, ${createHash("sha256").update(message).digest("hex").slice(0, 16)}`,
  );
}

/** Round trips on the same connection without any progress: what could move has moved. */
const STILL_TRIPS = 10;

/**
 * Waits until `progress` stays as it is, however often `roundTrip` shows that both ends have read
 * all that could be sent. Returns it.
 */
export async function waitForStall(
  progress: () => number,
  roundTrip: () => Promise<unknown>,
): Promise<number> {
  let seen = progress();
  for (let trips = 0; trips < STILL_TRIPS; trips++) {
    await roundTrip();
    if (progress() === seen && seen > 0) continue;
    seen = progress();
    trips = -1;
  }
  return seen;
}

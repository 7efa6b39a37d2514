/**
 * Helpers for the interoperability tests with other gRPC implementations: a service with raw byte
 * messages, and a way to detect a stalled stream.
 */
import { createHash } from "node:crypto";

export const UNARY = "/interop.Test/Unary";
export const STREAM = "/interop.Test/Stream";

/**
 * A status message with whitespace at both ends, characters of two to four bytes, and percent
 * signs.
 */
export const SPECIAL_MESSAGE = "\t\ntest 100 % with whitespace\r\nand Unicode é ☺ 😈 %41 \t\n ";

/** The sizes of the interop case `large_unary`. Both exceed HTTP/2's initial windows. */
export const LARGE = { request: 271_828, response: 314_159 };

/** The message sizes of the interop case `ping_pong`. */
export const TURNS = [
  { request: 27_182, response: 31_415 },
  { request: 8, response: 9 },
  { request: 1_828, response: 2_653 },
  { request: 45_904, response: 58_979 },
];

/** The serialiser that grpc-js requires. These messages are already bytes. */
export const asBuffer = (octets: Uint8Array): Buffer => Buffer.from(octets);

/** Returns `length` pseudorandom bytes, so that a lost, repeated or moved part is detected. */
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

/** The number of round trips without progress after which a stream counts as stalled. */
const STILL_TRIPS = 10;

/**
 * Waits until `progress` stays constant over several round trips, and returns its value. Each
 * `roundTrip` shows that both ends have read everything that could be sent.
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

/**
 * Pads short replies for clients that use versions 0.4.16 to 0.4.18 of the Rust crate h2. Those
 * versions close a connection that has about 110 short DATA frames that the callers have not read.
 */
import { PREFIX_BYTES } from "./message-reader.ts";

/** The shortest DATA frame that h2 does not count. */
const FRAME_MIN = 256;
/** The protobuf tag of field 2047, of type `bytes`. None of our messages has this field. */
const TAG = [0xfa, 0x7f] as const;
/** The tag, and a length in two bytes. */
const HEAD_BYTES = 4;

/**
 * Whether the client may use such a version of h2, as tonic does. The limit on unread short frames
 * in `StreamSender` does not help here: h2 acknowledges a PING when it has received the replies
 * before it, even if callers on other threads have not read them yet.
 */
export function needsFiller(userAgent: string): boolean {
  return /\btonic\//.test(userAgent);
}

/** Appends field 2047 to a protobuf `message` if it is short. Readers skip unknown fields. */
export function withFiller(message: Uint8Array): Uint8Array {
  const missing = FRAME_MIN - PREFIX_BYTES - message.length;
  if (missing <= 0) return message;
  const filler = Math.max(0, missing - HEAD_BYTES);
  const filled = new Uint8Array(message.length + HEAD_BYTES + filler);
  filled.set(message);
  filled.set([...TAG, (filler & 0x7f) | 0x80, filler >> 7], message.length);
  return filled;
}

import { crc32 } from "node:zlib";
import { lengthOf, type Pieces, sliceOf } from "../../lib/base/encoding/pieces.ts";
import { microtask } from "../../lib/platform/schedulers.ts";
import { sameBallot } from "../core/model/ballot.ts";
import { messageCodec } from "../core/model/message-codec.ts";
import type { PaxosMessage } from "../core/model/messages.ts";

export interface EncodedMessage {
  readonly pieces: Pieces;
  readonly checksum: number;
}

/**
 * Encodes a message only once if several peers receive it in the same turn. For a leader with 1,000
 * entries in a turn, each additional encoding would take half as long as the rest of the turn.
 */
export class MessageEncoder {
  #last: { readonly message: PaxosMessage; readonly encoded: EncodedMessage } | undefined;

  /** @throws OracleError TSO_WRONG_FORMAT for a message that no peer could decode. */
  encode(message: PaxosMessage): EncodedMessage {
    if (this.#last !== undefined && sameMessage(this.#last.message, message)) {
      return this.#last.encoded;
    }
    const pieces = messageCodec.encodePieces(message);
    const encoded = { pieces, checksum: checksumOf(pieces) };
    if (this.#last === undefined) {
      microtask(() => {
        this.#last = undefined; // messages of a later turn differ
      });
    }
    this.#last = { message, encoded };
    return encoded;
  }
}

/** Compares accepts by content, because each follower gets a separate message object. */
function sameMessage(a: PaxosMessage, b: PaxosMessage): boolean {
  if (a === b) return true;
  return (
    a.type === "accept" &&
    b.type === "accept" &&
    a.base === b.base &&
    a.baseChain === b.baseChain &&
    a.decidedThrough === b.decidedThrough &&
    a.entries.length === b.entries.length &&
    sameBallot(a.ballot, b.ballot) &&
    a.entries.every((entry, index) => entry === b.entries[index])
  );
}

/**
 * The number of bytes at each end of a message that the checksum covers. The middle of a longer
 * message consists of records or snapshot chunks, which have their own checksums, and the CRC of 1
 * MiB takes 0.6 ms.
 */
const EDGE = 16_384;

/**
 * Computes the checksum of a message. Votes and acknowledgements have no other checksum, and a
 * flipped bit could make one acknowledge entries that the sender's disk does not have.
 */
export function checksumOf(message: Pieces): number {
  const length = lengthOf(message);
  if (length <= 2 * EDGE) return crcOf(message, 0);
  return crcOf(sliceOf(message, length - EDGE, length), crcOf(sliceOf(message, 0, EDGE), 0));
}

function crcOf(pieces: Pieces, before: number): number {
  let crc = before;
  for (const piece of pieces) crc = crc32(piece, crc);
  return crc;
}

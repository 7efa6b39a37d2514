import { crc32 } from "node:zlib";
import { lengthOf, type Pieces, sliceOf } from "../../base/encoding/pieces.ts";
import { sameBallot } from "../core/model/ballot.ts";
import { messageCodec } from "../core/model/message-codec.ts";
import type { PaxosMessage } from "../core/model/messages.ts";

export interface EncodedMessage {
  readonly pieces: Pieces;
  readonly checksum: number;
}

/**
 * Encodes a message once if several peers get the same one in a turn. For a leader with 1,000
 * entries in a turn, each further encoding would take as long as half of the rest of the turn.
 */
export class MessageEncoder {
  #last: { readonly message: PaxosMessage; readonly encoded: EncodedMessage } | undefined;

  /** @throws OracleError TSO_WRONG_FORMAT for a message that no peer could decode. */
  encode(message: PaxosMessage): EncodedMessage {
    if (this.#last !== undefined && sameMessage(this.#last.message, message))
      return this.#last.encoded;
    const pieces = messageCodec.encodePieces(message);
    const encoded = { pieces, checksum: checksumOf(pieces) };
    if (this.#last === undefined) {
      queueMicrotask(() => {
        this.#last = undefined; // messages of a later turn differ
      });
    }
    this.#last = { message, encoded };
    return encoded;
  }
}

/** Followers that need the same entries get separate messages with them. */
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

// The checksum of a message. Votes and acknowledgements have no other one, and a flipped bit could
// make one vouch for entries that the sender's disk lacks.

/**
 * Bytes at either end of a message that are covered. What is between them in a longer one, records
 * and pieces of snapshots, has checksums of its own, and the CRC of 1 MiB takes 0.6 ms.
 */
const EDGE = 16_384;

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

/**
 * The checksum of a message. Votes and acknowledgements have no other one, and a flipped bit could
 * make one vouch for entries that the sender's disk lacks.
 */
import { crc32 } from "node:zlib";
import { lengthOf, type Pieces, sliceOf } from "../../base/encoding/pieces.ts";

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

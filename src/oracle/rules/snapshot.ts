/** Encodes snapshots of the state as numbered chunks of changes. */

import {
  createFormatsCodec,
  list,
  record,
  type Shape,
  union,
  whole,
} from "../../lib/base/encoding/shape.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { createShapesWithChanges, formatOfChanges } from "./codec.ts";
import { encodeChunk } from "./fast-change-encoder.ts";
import type { OracleChange } from "./state.ts";

/** The default number of changes per snapshot chunk. */
const CHUNK_CHANGES = 1_000;

/**
 * `index` numbers the chunks of one snapshot, so that a missing, repeated or misplaced chunk is
 * detected.
 */
type Chunk =
  | { readonly type: "changes"; readonly index: number; readonly changes: readonly OracleChange[] }
  | { readonly type: "end"; readonly index: number };

const chunkOf = (change: Shape<OracleChange>): Shape<Chunk> =>
  union<Chunk, "type">("type", {
    changes: [1, record({ index: whole(), changes: list(change) })],
    end: [2, record({ index: whole() })],
  });

const chunkCodec = createFormatsCodec<Chunk>(
  "a chunk of an oracle snapshot",
  createShapesWithChanges(chunkOf),
  (chunk) => (chunk.type === "changes" ? formatOfChanges(chunk.changes) : 1),
);

/**
 * Encodes a snapshot as numbered chunks of changes, followed by an end marker.
 * @param size The number of changes per chunk.
 */
export function* snapshotChunks(
  changes: Iterable<OracleChange>,
  size = CHUNK_CHANGES,
): Iterable<Uint8Array> {
  let pending: OracleChange[] = [];
  let index = 0;
  for (const next of changes) {
    pending.push(next);
    if (pending.length < size) continue;
    yield encode(index, pending);
    index += 1;
    pending = [];
  }
  if (pending.length > 0) {
    yield encode(index, pending);
    index += 1;
  }
  yield chunkCodec.encode({ type: "end", index });
}

/**
 * Decodes the chunks of one snapshot, in order. Both methods throw OracleError TSO_WRONG_FORMAT:
 * `write` if a chunk is invalid or out of order, and `finish` if the last chunk is missing.
 */
export function snapshotReader(onChange: (change: OracleChange) => void): {
  write(bytes: Uint8Array): void;
  finish(): void;
} {
  let expected = 0;
  let ended = false;
  return {
    write: (encoded) => {
      if (ended) {
        throw new OracleError("TSO_WRONG_FORMAT", "the oracle snapshot has a chunk after its end");
      }
      const decoded = chunkCodec.decode(encoded);
      if (decoded.index !== expected) {
        throw new OracleError(
          "TSO_WRONG_FORMAT",
          `the oracle snapshot has chunk ${decoded.index} where chunk ${expected} was expected`,
        );
      }
      expected += 1;
      if (decoded.type === "end") ended = true;
      else for (const next of decoded.changes) onChange(next);
    },
    finish: () => {
      if (!ended) {
        throw new OracleError(
          "TSO_WRONG_FORMAT",
          `the oracle snapshot is incomplete: it ends after ${expected} chunks`,
        );
      }
    },
  };
}

function encode(index: number, changes: readonly OracleChange[]): Uint8Array {
  return formatOfChanges(changes) === 3
    ? encodeChunk(index, changes)
    : chunkCodec.encode({ type: "changes", index, changes });
}

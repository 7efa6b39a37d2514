/** Copies the bytes that come from a user's code, which may reuse its buffers. */
import { isBytes } from "./bytes.ts";

type Chunks = Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/**
 * Returns a copy of the same class, because a user who gets a `Buffer` back may call its methods.
 * The `slice` of a `Buffer` would return a view.
 */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  return Uint8Array.prototype.slice.call(bytes);
}

/**
 * Copies each chunk of a snapshot as soon as it is produced. After even one `await`, other code may
 * have used the same encoder, and the wrong bytes would get a valid checksum. The result is
 * synchronous if `chunks` is.
 */
export function copyChunks(chunks: Chunks): Chunks {
  // `[encode(state)]` has already been produced. The chunks of a longer array cannot share one
  // buffer, and copying them all now would double the memory of a large state.
  if (Array.isArray(chunks) && chunks.length === 1) return chunks.map(copyChunk);
  return Symbol.iterator in chunks ? copySyncChunks(chunks) : copyAsyncChunks(chunks);
}

function* copySyncChunks(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  for (const chunk of chunks) yield copyChunk(chunk);
}

async function* copyAsyncChunks(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) yield copyChunk(chunk);
}

/** Leaves any other value to the checks of the snapshot's encoder. */
function copyChunk(chunk: Uint8Array): Uint8Array {
  return isBytes(chunk) ? copyBytes(chunk) : chunk;
}

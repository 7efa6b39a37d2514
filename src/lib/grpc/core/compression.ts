import { gunzipSync, inflateSync } from "node:zlib";

/** @throws RangeError if the result has more than `max` bytes; other errors for damaged input. */
export type Decompress = (bytes: Uint8Array, max: number) => Uint8Array;

/** Encodings of received messages that we can decode. We never compress what we send. */
const DECOMPRESS: Readonly<Record<string, Decompress>> = {
  gzip: (bytes, max) => gunzipSync(bytes, { maxOutputLength: max }),
  deflate: (bytes, max) => inflateSync(bytes, { maxOutputLength: max }),
};

export const ACCEPTED_ENCODINGS = "identity,deflate,gzip";

/** `undefined` for `identity`, and for encodings that are not supported. */
export function decompressorOf(encoding: string): Decompress | undefined {
  return Object.hasOwn(DECOMPRESS, encoding) ? DECOMPRESS[encoding] : undefined;
}

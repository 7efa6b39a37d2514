/**
 * A header block cannot be decoded. The dynamic table is unknown from then on, so this is a
 * connection error, COMPRESSION_ERROR (RFC 9113, 4.3).
 */
export class HpackError extends Error {
  override readonly name = "HpackError";
}

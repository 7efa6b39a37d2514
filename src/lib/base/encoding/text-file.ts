/**
 * Decodes the text that people save with editors, shells and spreadsheets. Stored and transmitted
 * strings use `decodeUtf8Strict` instead, because a leading U+FEFF is a part of a key.
 */
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";
import { usageError } from "../exit-codes.ts";

interface TextRules {
  /** @defaultValue `usageError` */
  readonly createError?: (message: string) => Error;
  /** Whether the format can contain U+0000. Its parser must then refuse UTF-16 without a mark. */
  readonly allowsNul?: boolean;
}

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, and removes the mark.
 * @throws what `createError` returns. The message starts with `name`, and never quotes the contents.
 */
export function decodeText(
  name: string,
  bytes: Uint8Array,
  { createError = usageError, allowsNul = false }: TextRules = {},
): string {
  const encoding = detectEncoding(bytes);
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw createError(`${name} is not valid ${encoding.toUpperCase()}: save it as UTF-8`);
  }
  // UTF-32, and UTF-16 without a mark, can decode without an error, but with NULs between letters.
  if (!allowsNul && text.includes("\0")) {
    throw createError(`${name} contains NUL bytes: save it as UTF-8`);
  }
  return text;
}

/** Returns the encoding that the byte order mark names, or else UTF-8. */
export function detectEncoding(bytes: Uint8Array): string {
  return getBOMEncoding(bytes) ?? "utf-8";
}

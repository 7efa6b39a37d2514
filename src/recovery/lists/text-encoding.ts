/** Decodes text files in the encodings that editors, shells and spreadsheets use. */
import { usageError } from "../../lib/base/exit-codes.ts";

/**
 * Decodes a file according to its byte order mark, or as UTF-8 if it has none. The mark is removed.
 * @throws ExitError with `EXIT.usage`, the file name and, for UTF-8, the first invalid line.
 */
export function decodeText(name: string, bytes: Uint8Array): string {
  const encoding = detectEncoding(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    if (encoding !== "utf-8") throw usageError(`${name} is not valid ${encoding.toUpperCase()}`);
    throw usageError(`${name} line ${firstBadLine(bytes)}: invalid UTF-8: save the file as UTF-8`);
  }
}

function detectEncoding(bytes: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) return "utf-16be";
  return "utf-8";
}

function firstBadLine(bytes: Uint8Array): number {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  let line = 1;
  for (let from = 0; from < bytes.length; line++) {
    const newline = bytes.indexOf(0x0a, from);
    const end = newline === -1 ? bytes.length : newline + 1;
    try {
      decoder.decode(bytes.subarray(from, end));
    } catch {
      return line;
    }
    from = end;
  }
  return line;
}

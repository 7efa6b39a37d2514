/** Text files as editors and shells save them. */

type Encode = (text: string | Buffer) => Buffer;

/** The output of `>` in Windows PowerShell. */
export const toUtf16: Encode = (text) => Buffer.from(`\ufeff${text}`, "utf16le");

const toUtf32: Encode = (text) =>
  Buffer.from(Uint32Array.from(`\ufeff${text}`, (each) => each.codePointAt(0) ?? 0).buffer);

export const READABLE: readonly (readonly [name: string, encode: Encode])[] = [
  ["UTF-8", (text) => Buffer.from(text)],
  ["UTF-8 with a mark", (text) => Buffer.from(`\ufeff${text}`)],
  ["UTF-16LE with a mark", toUtf16],
  ["UTF-16BE with a mark", (text) => toUtf16(text).swap16()],
];

/** Latin-1 is unreadable only if the text has a letter outside ASCII. */
export const UNREADABLE: readonly (readonly [name: string, encode: Encode])[] = [
  ["Latin-1", (text) => Buffer.from(`${text}`, "latin1")],
  ["truncated UTF-16", (text) => toUtf16(text).subarray(0, -1)],
  ["UTF-16 with half of a surrogate pair", (text) => toUtf16(`\ud83d${text}`)],
  ["UTF-16LE without a mark", (text) => toUtf16(text).subarray(2)],
  ["UTF-16BE without a mark", (text) => toUtf16(text).swap16().subarray(2)],
  ["UTF-32LE", toUtf32],
  ["UTF-32BE", (text) => toUtf32(text).swap32()],
];

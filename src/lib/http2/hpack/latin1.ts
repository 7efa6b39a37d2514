const { fromCharCode } = String;

/**
 * `bytes[from, to)` as a string with one character per octet. `TextDecoder` cannot do this: its
 * "latin1" is windows-1252. Appending eight characters at a time is several times as fast as one by
 * one.
 */
export function latin1(bytes: Uint8Array, from: number, to: number): string {
  const octet = (at: number): number => bytes[at] ?? 0;
  let text = "";
  let at = from;
  for (; at + 8 <= to; at += 8) {
    text += fromCharCode(
      octet(at),
      octet(at + 1),
      octet(at + 2),
      octet(at + 3),
      octet(at + 4),
      octet(at + 5),
      octet(at + 6),
      octet(at + 7),
    );
  }
  const left = to - at;
  if (left & 4) text += fromCharCode(octet(at++), octet(at++), octet(at++), octet(at++));
  if (left & 2) text += fromCharCode(octet(at++), octet(at++));
  if (left & 1) text += fromCharCode(octet(at));
  return text;
}

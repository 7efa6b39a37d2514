const strictDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();
const SHORT = 64;
/** Scratch space for each length of ASCII string that is decoded without a TextDecoder. */
const unitsByLength = Array.from({ length: 41 }, (_, length) => Array.from({ length }, () => 0));

/**
 * Decodes well-formed UTF-8, and returns undefined for anything else. A lenient decoder would map
 * different keys to the same string.
 */
export function decodeUtf8Strict(bytes: Uint8Array): string | undefined {
  return decodeUtf8Range(bytes, 0, bytes.length);
}

/** Creates each string in one step, because a slice or a concatenation retains other strings. */
export function decodeUtf8Range(bytes: Uint8Array, from: number, to: number): string | undefined {
  const units = unitsByLength[to - from];
  if (units !== undefined) {
    let bits = 0;
    for (let index = 0; index < units.length; index++) {
      const unit = bytes[from + index] ?? 0;
      units[index] = unit;
      bits |= unit;
    }
    if (bits < 0x80) return String.fromCharCode(...units);
  }
  try {
    return strictDecoder.decode(bytes.subarray(from, to));
  } catch (error) {
    // A stack overflow says nothing about the bytes. The error may come from another realm.
    if (Object(error).name === "RangeError") throw error;
    return undefined;
  }
}

/** Encodes as UTF-8. For short ASCII strings, a loop is five times as fast as TextEncoder. */
export function encodeUtf8(text: string): Uint8Array {
  const { length } = text;
  if (length > SHORT) return encoder.encode(text);
  const bytes = new Uint8Array(length);
  for (let at = 0; at < length; at++) {
    const unit = text.charCodeAt(at);
    if (unit >= 0x80) return encoder.encode(text);
    bytes[at] = unit;
  }
  return bytes;
}

/**
 * Compares well-formed strings in UTF-8 byte order, without encoding them. JavaScript compares
 * UTF-16 units instead, which sorts characters above U+FFFF (surrogates, from U+D800) before those
 * from U+E000 to U+FFFF.
 */
export function compareUtf8(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    const inA = a.charCodeAt(i);
    const inB = b.charCodeAt(i);
    if (inA === inB) continue;
    if (isSurrogate(inA) === isSurrogate(inB)) return inA - inB;
    return isSurrogate(inA) ? 1 : -1;
  }
  return a.length - b.length;
}

function isSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdfff;
}

/** Whether `value` is a `Uint8Array` from any realm. Some test runners use several realms. */
export function isBytes(value: unknown): value is Uint8Array {
  return (
    value instanceof Uint8Array || (ArrayBuffer.isView(value) && tagOf(value) === "Uint8Array")
  );
}

/** The kind of a value, for error messages: "a Promise", "undefined". */
export function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  const tag = tagOf(value);
  return `${/^[AEIOU]/.test(tag) ? "an" : "a"} ${tag}`;
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  return at === a.length && at === b.length;
}

/** Returns one character for each byte. `TextDecoder` would use windows-1252. */
export function decodeLatin1(bytes: Uint8Array): string {
  if (bytes.length <= 4096) return Reflect.apply(String.fromCharCode, undefined, bytes);
  // Arguments take room on the stack.
  const half = bytes.length >> 1;
  return decodeLatin1(bytes.subarray(0, half)) + decodeLatin1(bytes.subarray(half));
}

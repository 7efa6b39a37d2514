/** The status codes of gRPC. */
export const Status = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

export type Status = (typeof Status)[keyof typeof Status];

const NAMES: readonly string[] = Object.keys(Status);

/** The name of `code`, or the number if gRPC has no such code. */
export function statusName(code: number): string {
  return NAMES[code] ?? String(code);
}

// The encoding of `grpc-message`: UTF-8, in which `%` and all bytes other than printable ASCII are
// written as %XX.

const PLAIN = /^[\x20-\x24\x26-\x7e]*$/;

export function encodeDetails(text: string): string {
  if (PLAIN.test(text) && !/^ | $/.test(text)) return text;
  let encoded = "";
  const bytes = new TextEncoder().encode(text);
  bytes.forEach((byte, at) => {
    // HTTP trims spaces at the ends of a value.
    const isPlain =
      byte >= 0x20 &&
      byte <= 0x7e &&
      byte !== 0x25 &&
      !(byte === 0x20 && (at === 0 || at === bytes.length - 1));
    encoded += isPlain
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  });
  return encoded;
}

/** Never throws: invalid escapes are kept as they are. */
export function decodeDetails(value: string): string {
  if (PLAIN.test(value)) return value;
  const bytes: number[] = [];
  for (let at = 0; at < value.length; at++) {
    const escaped = /^%[0-9a-fA-F]{2}/.exec(value.slice(at, at + 3));
    bytes.push(escaped === null ? value.charCodeAt(at) : Number.parseInt(escaped[0].slice(1), 16));
    if (escaped !== null) at += 2;
  }
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(Uint8Array.from(bytes));
}

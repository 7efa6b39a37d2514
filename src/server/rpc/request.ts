import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { decodeUtf8Strict } from "../../lib/base/encoding/bytes.ts";
import { messageOf } from "../../lib/base/errors.ts";

/** A decoded request, or the reason why it cannot be decoded. */
export type Received<T> =
  | { readonly type: "read"; readonly request: T }
  | { readonly type: "malformed"; readonly reason: string };

/** The decoded request shares no memory with `bytes`: the generated decoders copy. */
export type ReadRequest<T> = (bytes: Uint8Array) => Received<T>;

interface Decoder<T> {
  decode(input: BinaryReader): T;
}

interface RequestShape {
  /** The number, in the `.proto` file, of the field that holds nested messages, if any. */
  readonly nestedField?: number;
  /** The name of the request's strings in error messages. @defaultValue "sequence key" */
  readonly stringsName?: string;
}

class InvalidUtf8 extends Error {}

/**
 * Creates a strict decoder, which rejects strings that are not valid UTF-8. The default decoders
 * replace invalid bytes with U+FFFD, which would merge distinct keys into one sequence.
 */
export function strictly<Request>(
  decoder: Decoder<Request>,
  { nestedField, stringsName = "sequence key" }: RequestShape = {},
): ReadRequest<Request> {
  return (bytes) => {
    try {
      checkFields(bytes, nestedField);
      return { type: "read", request: decoder.decode(new BinaryReader(bytes, decodeString)) };
    } catch (error) {
      // the reader throws errors of many classes for malformed bytes
      return {
        type: "malformed",
        reason:
          error instanceof InvalidUtf8
            ? `invalid ${stringsName}`
            : `malformed request: ${messageOf(error)}`,
      };
    }
  };
}

/**
 * Decodes the varint from `at` to the end of the message, for hand-written decoders. Returns
 * `undefined` unless those bytes are exactly one varint of at most 28 bits.
 */
export function readFinalVarint(bytes: Uint8Array, at: number): number | undefined {
  const last = bytes.length - 1;
  if (last < at || last > at + 3) return undefined;
  let number = 0;
  for (let place = at; place <= last; place++) {
    const byte = bytes[place] ?? 0;
    if (byte < 0x80 !== (place === last)) return undefined;
    number |= (byte & 0x7f) << (7 * (place - at));
  }
  return number;
}

/**
 * Throws if a field's boundaries are invalid. The generated decoders stop at a stray end-group tag
 * and read past the end of a nested message, so they could interpret the same bytes differently
 * from other decoders.
 */
function checkFields(bytes: Uint8Array, nested: number | undefined): void {
  const reader = new BinaryReader(bytes);
  const groups: number[] = [];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (type === WireType.LengthDelimited) checkLength(reader);
    if (type === WireType.StartGroup) {
      groups.push(field);
    } else if (type === WireType.EndGroup) {
      if (groups.pop() !== field) {
        throw new RangeError(`group ${field} ends where it did not begin`);
      }
    } else if (field === nested && type === WireType.LengthDelimited && groups.length === 0) {
      checkFields(reader.bytes(), undefined);
    } else {
      reader.skip(type, field);
    }
  }
  if (groups.length > 0) throw new RangeError(`group ${groups[0]} has no end`);
}

/** Checks a length prefix, because the reader truncates lengths to 32 bits. */
function checkLength(reader: BinaryReader): void {
  const at = reader.pos;
  const length = BigInt(reader.uint64());
  if (length > BigInt(reader.len - reader.pos)) {
    throw new RangeError("a length reaches beyond the end");
  }
  reader.pos = at;
}

function decodeString(bytes: Uint8Array): string {
  const text = decodeUtf8Strict(bytes);
  if (text === undefined) throw new InvalidUtf8();
  return text;
}

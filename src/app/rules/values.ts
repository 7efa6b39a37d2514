/**
 * Encodes rows, inputs and results. A value that would not be decoded as an equal value is
 * rejected, because the caller would otherwise see one value and the replicas another.
 */
import { types } from "node:util";
import { Packr, Unpackr } from "msgpackr";
import { isBytes } from "../../base/encoding/bytes.ts";
import { U64_MAX } from "../../base/encoding/u64.ts";
import { OracleError } from "../../base/errors.ts";

/** The size limit of an encoded value. It is a constant because all replicas must agree on it. */
export const VALUE_BYTES_MAX = 256 * 1024;
const DEPTH_MAX = 64;
const I64_MIN = -(2n ** 63n);

const packer = new Packr({ useRecords: false });
const unpacker = new Unpackr({
  useRecords: false,
  mapsAsObjects: true,
  int64AsType: "bigint",
  copyBuffers: true,
  structuredClone: false,
});

/**
 * @param what identifies the value in error messages
 * @returns a view of a shared buffer. Copy it to keep it for long.
 * @throws OracleError TSO_INVALID_ARGUMENT with the path of the unsupported part, or the size limit
 */
export function encodeValue(what: string, value: unknown): Buffer {
  const bytes = packer.pack(new Validator(what).copy(value));
  if (bytes.length > VALUE_BYTES_MAX) throw tooLarge(what, `${bytes.length} bytes`);
  return bytes;
}

/** Returns a new copy of an encoded value. */
export function decodeValue({ buffer, byteOffset, length }: Uint8Array): unknown {
  // msgpackr attaches a cache to its input, and returns bytes of the same class as its input.
  return unpacker.unpack(new Uint8Array(buffer, byteOffset, length));
}

/** Validates a value and copies it, so that msgpackr never sees a getter, `toJSON` or a class. */
class Validator {
  readonly #what: string;
  readonly #path: (string | number)[] = [];
  /** A lower bound of the encoded size, which limits the work on an oversized value. */
  #bytes = 0;

  constructor(what: string) {
    this.#what = what;
  }

  copy(value: unknown): unknown {
    this.#bytes += typeof value === "string" || isBytes(value) ? value.length + 1 : 1;
    if (this.#bytes > VALUE_BYTES_MAX) throw tooLarge(this.#what, `at least ${this.#bytes} bytes`);
    switch (typeof value) {
      case "undefined":
      case "boolean":
        return value;
      case "number":
        return Number.isNaN(value) ? this.#reject("NaN") : value;
      case "bigint":
        return value >= I64_MIN && value <= U64_MAX ? value : this.#reject("a bigint over 64 bits");
      case "string":
        return value.isWellFormed() ? value : this.#reject("a string with a lone surrogate");
      case "object":
        return value === null ? null : this.#copyObject(value);
      default:
        return this.#reject(`a ${typeof value}`);
    }
  }

  #copyObject(value: object): unknown {
    if (this.#path.length === DEPTH_MAX)
      return this.#reject(`circular, or nested more than ${DEPTH_MAX} levels deep`);
    if (Array.isArray(value)) return Array.from(value, (item, at) => this.#copyField(at, item));
    if (isBytes(value)) return new Uint8Array(value);
    if (types.isDate(value))
      return Number.isNaN(value.getTime()) ? this.#reject("an invalid Date") : new Date(value);
    // This also accepts the plain objects of another realm, such as a Jest sandbox.
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype !== null && Object.getPrototypeOf(prototype) !== null)
      return this.#reject(`an instance of ${value.constructor?.name}`);
    const fields = new Map<string, unknown>();
    for (const [name, field] of Object.entries(value)) {
      if (name === "__proto__" || !name.isWellFormed())
        return this.#reject(`an object with the field ${JSON.stringify(name)}`);
      fields.set(name, this.#copyField(name, field));
    }
    return fields;
  }

  #copyField(name: string | number, value: unknown): unknown {
    this.#path.push(name);
    const copy = this.copy(value);
    this.#path.pop();
    return copy;
  }

  #reject(found: string): never {
    const path = this.#path.slice(0, 8).join(".").slice(0, 200);
    throw new OracleError(
      "TSO_INVALID_ARGUMENT",
      `${this.#what}${path === "" ? "" : ` at ${path}`} is ${found}, which cannot be stored. Use null, undefined, booleans, numbers, bigints, strings, Dates, Uint8Arrays, arrays and plain objects`,
    );
  }
}

function tooLarge(what: string, size: string): OracleError {
  return new OracleError(
    "TSO_INVALID_ARGUMENT",
    `${what} has ${size} when encoded, but the limit is ${VALUE_BYTES_MAX}`,
  );
}

/**
 * A shape describes a type that is stored or sent, and provides its encoder and decoder. `write`
 * converts a value to plain arrays, numbers and bytes for msgpack. `read` validates its entire
 * input, so a decoded value always has the declared type.
 */
import { inThisRelease, shareClass } from "../copies.ts";
import { type Epoch, epochFromParts, epochParts } from "../epoch.ts";
import { OracleError, WrongRelease } from "../errors.ts";
import { decodeUtf8Strict, encodeUtf8, isBytes } from "./bytes.ts";
import { Packed, pack } from "./pack.ts";
import { joined, type Pieces } from "./pieces.ts";
import { U64_MAX } from "./u64.ts";
import { type Factories, unpack } from "./unpack.ts";

export interface Shape<T> {
  /**
   * @throws OracleError TSO_WRONG_FORMAT for a value that `read` would refuse, so nothing
   * unreadable is stored
   */
  write(value: T): unknown;
  /** @throws OracleError TSO_WRONG_FORMAT */
  read(raw: unknown): T;
}

/** Encodes one kind of top-level value as `[version, value]`. */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  /** Like `encode`, but without copying long values. `value` must not be modified afterwards. */
  encodePieces(value: T): Pieces;
  /**
   * @throws OracleError TSO_WRONG_FORMAT if the bytes are malformed; NewerFormat if only later
   * releases support the version.
   */
  decode(bytes: Uint8Array): T;
}

/**
 * Thrown for a value that only a later release can read. The value must not be treated as
 * malformed, because replicas that run the later release accept it and the states would diverge.
 */
export class NewerFormat extends WrongRelease {
  static {
    shareClass(NewerFormat, inThisRelease("NewerFormat"));
  }

  constructor(what: string, found: number, known: number) {
    super(`${what} has format ${found}, and this release reads up to ${known}`);
  }
}

/** Each shape decides whether to copy its bytes. */
const VIEWS: Factories = { bytes: (view) => view };

export function createCodec<T>(what: string, version: number, shape: Shape<T>): Codec<T> {
  return createFormatsCodec(what, new Map([[version, shape]]), () => version);
}

/**
 * Creates a codec for values that were introduced in different releases. Each kind of value keeps
 * its format permanently, so its encoding never changes. A release rejects a value in an unknown
 * format with NewerFormat, whereas it would treat a new case in a known format as malformed.
 * @param shapes The shape of each format.
 * @param formatOf Returns the format of a value, which must be a key of `shapes`.
 */
export function createFormatsCodec<T>(
  what: string,
  shapes: ReadonlyMap<number, Shape<T>>,
  formatOf: (value: T) => number,
): Codec<T> {
  const newest = Math.max(...shapes.keys());
  const packed = (value: T): Pieces => {
    const format = formatOf(value);
    const shape = shapes.get(format) ?? fail("a known format", format);
    return pack([format, shape.write(value)]);
  };
  return {
    encode: (value) => {
      const pieces = packed(value);
      // Copy a single buffer, because the writer's memory is shared by many values.
      return pieces.length === 1 ? joined(pieces).slice() : joined(pieces);
    },
    encodePieces: packed,
    decode: (bytes) => {
      const raw = unpackRaw(what, bytes);
      const [found, value] = Array.isArray(raw) && raw.length === 2 ? raw : [];
      if (Number.isSafeInteger(found) && found > newest) throw new NewerFormat(what, found, newest);
      const shape = shapes.get(found);
      if (shape === undefined) throw malformed(what);
      try {
        return shape.read(value);
      } catch (error) {
        if (!(error instanceof OracleError)) throw error;
        throw malformed(what, error);
      }
    },
  };
}

/** An integer from `min` to `max`. A decoded -0 becomes 0. */
export function whole(max: number = Number.MAX_SAFE_INTEGER, min = 0): Shape<number> {
  const shape = checked(
    (raw): raw is number =>
      typeof raw === "number" && Number.isSafeInteger(raw) && raw >= min && raw <= max,
    `a whole number from ${min} to ${max}`,
  );
  return { write: shape.write, read: (raw) => shape.read(raw) + 0 };
}

export const boolean: Shape<boolean> = checked(
  (raw): raw is boolean => typeof raw === "boolean",
  "true or false",
);

/** An unsigned 64-bit integer. */
export const u64: Shape<bigint> = checked(
  (raw): raw is bigint => typeof raw === "bigint" && raw >= 0n && raw <= U64_MAX,
  "an unsigned 64-bit number",
);

/** A well-formed string, stored as bytes. */
export const text: Shape<string> = {
  write: (value: unknown) =>
    typeof value === "string" && value.isWellFormed()
      ? encodeUtf8(value)
      : fail("well-formed text", value),
  read: (raw) =>
    (isBytes(raw) ? decodeUtf8Strict(raw) : undefined) ?? fail("well-formed text", raw),
};

/**
 * Bytes, decoded as a copy so that a small value does not keep a large buffer in memory. The copy
 * is never a `Buffer`.
 */
export const bytes: Shape<Uint8Array> = {
  write: (value: unknown) => (isBytes(value) ? value : fail("bytes", value)),
  read: (raw) => (isBytes(raw) ? new Uint8Array(raw) : fail("bytes", raw)),
};

/**
 * Bytes, decoded as a copy only if they occupy less than half of their buffer. Use this shape for
 * long values in a buffer that will not be modified.
 */
export const longBytes: Shape<Uint8Array> = {
  write: bytes.write,
  read: (raw) =>
    isBytes(raw) && 2 * raw.length >= raw.buffer.byteLength
      ? new Uint8Array(raw.buffer, raw.byteOffset, raw.length)
      : bytes.read(raw),
};

/** Bytes, decoded as a view. Use this shape for bytes that are converted immediately. */
export const viewedBytes: Shape<Uint8Array> = {
  write: bytes.write,
  read: (raw) => (isBytes(raw) ? raw : bytes.read(raw)),
};

export const epochShape: Shape<Epoch> = {
  write: (value) => {
    const { hi, lo } = epochParts(value);
    return [hi, lo];
  },
  read: (raw) => {
    const [hi, lo] = tuple(raw, 2);
    return epochFromParts(u64.read(hi), u64.read(lo));
  },
};

export function optional<T>(shape: Shape<T>): Shape<T | undefined> {
  return {
    write: (value) => (value === undefined ? null : shape.write(value)),
    read: (raw) => (raw === null ? undefined : shape.read(raw)),
  };
}

export function oneOf<T extends string>(names: readonly T[]): Shape<T> {
  return {
    write: (value) => names.indexOf(value),
    read: (raw) =>
      (typeof raw === "number" ? names[raw] : undefined) ??
      fail(`an index into ${names.join(", ")}`, raw),
  };
}

/** A list of at most `max` values. A longer one is refused before any value is decoded. */
export function list<T>(shape: Shape<T>, max = Number.POSITIVE_INFINITY): Shape<readonly T[]> {
  const check = <Item>(values: readonly Item[]): readonly Item[] =>
    values.length <= max ? values : fail(`a list of at most ${max}`, values);
  return {
    write: (values) => check(values).map((value) => shape.write(value)),
    read: (raw) =>
      Array.isArray(raw) ? check(raw).map((value) => shape.read(value)) : fail("a list", raw),
  };
}

/**
 * An object, stored as the array of its fields in the order given here. Adding a field therefore
 * needs a new format version.
 */
export function record<T extends object>(
  fields: { readonly [Name in keyof T]-?: Shape<T[Name]> },
): Shape<T> {
  const entries = Object.entries(fields) as [keyof T, Shape<T[keyof T]>][];
  // Destructuring a pair would allocate an iterator for every field of every value.
  const shapes = entries.map(([name, shape], index) => ({ name, shape, index }));
  return {
    write: (value) => shapes.map(({ name, shape }) => shape.write(value[name])),
    read: (raw) => {
      const values = tuple(raw, shapes.length);
      const result: Partial<T> = {};
      for (const { name, shape, index } of shapes) {
        const value = shape.read(values[index]);
        if (value !== undefined) result[name] = value;
      }
      return result as T;
    },
  };
}

/**
 * A union whose cases differ in `discriminator`. Each case has a number in the encoding, which must
 * never be reused.
 */
export function union<T extends object, K extends keyof T & string>(
  discriminator: K,
  cases: {
    readonly [Name in T[K] & string]: readonly [
      tag: number,
      shape: Shape<Omit<Extract<T, Record<K, Name>>, K>>,
    ];
  },
): Shape<T> {
  const byName = cases as Readonly<Record<string, readonly [number, Shape<object>]>>;
  const byTag = new Map(
    Object.entries(byName).map(([name, [tag, shape]]) => [tag, { name, shape }]),
  );
  return {
    write: (value) => {
      const found =
        byName[value[discriminator] as string] ?? fail("a known case", value[discriminator]);
      return [found[0], found[1].write(value)];
    },
    read: (raw) => {
      const pair = tuple(raw, 2);
      const found = byTag.get(pair[0] as number) ?? fail("a known tag", pair[0]);
      const result: Record<string, unknown> = {};
      result[discriminator] = found.name;
      return Object.assign(result, found.shape.read(pair[1])) as T;
    },
  };
}

/**
 * `shape`, with an additional check of how the parts of a value fit together. `fault` returns what
 * was expected and what was found, or `undefined` if the value is valid.
 */
export function refined<T>(shape: Shape<T>, fault: (value: T) => string | undefined): Shape<T> {
  const check = (value: T): T => {
    const found = fault(value);
    if (found !== undefined) throw new OracleError("TSO_WRONG_FORMAT", found);
    return value;
  };
  return { write: (value) => shape.write(check(value)), read: (raw) => check(shape.read(raw)) };
}

/** `shape`, for an immutable value that is encoded again and again: it is packed only once. */
export function packedOnce<T extends object>(shape: Shape<T>): Shape<T> {
  let last: { readonly value: T; readonly packed: Packed } | undefined;
  return {
    write: (value) => {
      if (last?.value !== value) last = { value, packed: new Packed(shape.write(value)) };
      return last.packed;
    },
    read: (raw) => shape.read(raw),
  };
}

/** An object without fields. */
export const empty: Shape<object> = record({});

/** A shape that encodes a value unchanged, and applies the same check in both directions. */
function checked<T>(fits: (raw: unknown) => raw is T, expected: string): Shape<T> {
  const check = (raw: unknown): T => (fits(raw) ? raw : fail(expected, raw));
  return { write: check, read: check };
}

function tuple(raw: unknown, length: number): readonly unknown[] {
  return Array.isArray(raw) && raw.length === length ? raw : fail(`a list of ${length}`, raw);
}

function unpackRaw(what: string, packed: Uint8Array): unknown {
  try {
    return unpack(packed, VIEWS);
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    throw malformed(what, error);
  }
}

/**
 * The message omits the input and the cause, because replicas return it as a result and all of them
 * must return the same result.
 */
function malformed(what: string, cause?: unknown): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", `${what} is malformed`, { cause });
}

function fail(expected: string, raw: unknown): never {
  throw new OracleError("TSO_WRONG_FORMAT", `expected ${expected}, got ${describe(raw)}`);
}

function describe(raw: unknown): string {
  if (Array.isArray(raw)) return `a list of ${raw.length}`;
  if (isBytes(raw)) return `${raw.length} bytes`;
  if (typeof raw === "string") return JSON.stringify(raw.slice(0, 40));
  return typeof raw === "object" && raw !== null ? "an object" : String(raw);
}

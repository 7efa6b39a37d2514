/**
 * Encodes the output of shapes as msgpack. The result is a list of buffers, so that long values are
 * not copied.
 */
import { invariant } from "../invariant.ts";
import { isBytes } from "./bytes.ts";
import { type Pieces, PiecesWriter } from "./pieces.ts";

/** A value that has already been encoded. */
export class Packed {
  readonly pieces: Pieces;

  constructor(value: unknown) {
    this.pieces = pack(value);
  }
}

export function pack(value: unknown): Pieces {
  const out = new PiecesWriter();
  write(out, value);
  return out.take();
}

function write(out: PiecesWriter, value: unknown): void {
  if (typeof value === "number") return writeNumber(out, value);
  if (value === null) return out.uint8(0xc0);
  if (typeof value === "boolean") return out.uint8(value ? 0xc3 : 0xc2);
  if (value instanceof Packed) return out.pieces(value.pieces);
  if (typeof value === "bigint") return writeBigint(out, value);
  if (isBytes(value)) {
    writeHead(out, value.length, BYTES);
    return out.bytes(value);
  }
  invariant(Array.isArray(value), "a shape writes only lists, integers, bytes, booleans and null");
  writeHead(out, value.length, LIST);
  for (let index = 0; index < value.length; index++) write(out, value[index]);
}

/** `value` must fit in 64 bits, signed or unsigned. */
function writeBigint(out: PiecesWriter, value: bigint): void {
  out.uint8(value > 0x7fff_ffff_ffff_ffffn ? 0xcf : 0xd3);
  out.uint32(Number(value >> 32n));
  out.uint32(Number(value & 0xffff_ffffn));
}

/** Scratch space for encoding floating-point numbers. */
const float = new DataView(new ArrayBuffer(8));

/** Writes -0 as 0. */
function writeNumber(out: PiecesWriter, value: number): void {
  if (!(Number.isInteger(value) && value >= -0x8000_0000 && value <= 0xffff_ffff)) {
    out.uint8(0xcb);
    float.setFloat64(0, value);
    out.uint32(float.getUint32(0));
    return out.uint32(float.getUint32(4));
  }
  if (value >= -0x20 && value < 0x80) return out.uint8(value);
  if (value >= -0x80 && value <= 0xff) {
    out.uint8(value < 0 ? 0xd0 : 0xcc);
    return out.uint8(value);
  }
  if (value >= -0x8000 && value <= 0xffff) {
    out.uint8(value < 0 ? 0xd1 : 0xcd);
    return out.uint16(value);
  }
  out.uint8(value < 0 ? 0xd2 : 0xce);
  out.uint32(value);
}

/** The msgpack type bytes for a value with a length. The shortest form that fits is used. */
interface Heads {
  /** The type byte for lengths below `fixedBefore`. The length is added to it. */
  readonly fixed: number;
  readonly fixedBefore: number;
  readonly uint8: number | undefined;
  readonly uint16: number;
  readonly uint32: number;
}

const BYTES: Heads = { fixed: 0, fixedBefore: 0, uint8: 0xc4, uint16: 0xc5, uint32: 0xc6 };
const LIST: Heads = {
  fixed: 0x90,
  fixedBefore: 16,
  uint8: undefined,
  uint16: 0xdc,
  uint32: 0xdd,
};

function writeHead(out: PiecesWriter, length: number, heads: Heads): void {
  if (length < heads.fixedBefore) return out.uint8(heads.fixed + length);
  if (heads.uint8 !== undefined && length <= 0xff) {
    out.uint8(heads.uint8);
    return out.uint8(length);
  }
  out.uint8(length <= 0xffff ? heads.uint16 : heads.uint32);
  if (length <= 0xffff) out.uint16(length);
  else out.uint32(length);
}

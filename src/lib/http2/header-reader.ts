import { type Block, type Role, readBlock } from "./block.ts";
import { ConnectionFault, ErrorCode, Flag, protocolFault } from "./codes.ts";
import { type HeaderList, HpackDecoder } from "./hpack/decoder.ts";

/** Maximum size of a header block, in bytes. */
const BLOCK_MAX = 65_536;
/** Maximum number of frames of a header block. */
const FRAMES_MAX = 9;
/** Maximum time between the first and the last frame of a header block, in seconds. */
const BLOCK_TICKS = 10;

/** A header block whose last frame has not arrived. */
interface PartialBlock {
  readonly stream: number;
  readonly isEnd: boolean;
  /** The tick at which its first frame arrived. */
  readonly beganAt: number;
  readonly parts: Uint8Array[];
  length: number;
}

export interface CompleteBlock<Meaning> {
  readonly stream: number;
  readonly block: Block<Meaning>;
  /** Whether the stream ends with it. */
  readonly isEnd: boolean;
}

/**
 * Joins the frames of header blocks and decodes them. Every block must be decoded, even if its
 * stream is closed: it can change the dynamic table, which later blocks refer to (RFC 9113, 4.3).
 */
export class HeaderReader<Meaning> {
  readonly #decoder: HpackDecoder<Block<Meaning>>;
  #partial: PartialBlock | undefined;

  constructor(role: Role, listMax: number, interpret: (list: HeaderList) => Meaning) {
    this.#decoder = new HpackDecoder({
      listMax,
      interpret: (list) => readBlock(list, role, interpret(list)),
    });
  }

  /** Whether the incomplete block is on `stream`. */
  isPartialOn(stream: number): boolean {
    return this.#partial?.stream === stream;
  }

  /**
   * Whether the last frame of a block is missing. No other frame may come before it (RFC 9113,
   * 6.10).
   */
  get hasPartialBlock(): boolean {
    return this.#partial !== undefined;
  }

  isOverdue(now: number): boolean {
    return this.#partial !== undefined && now - this.#partial.beganAt > BLOCK_TICKS;
  }

  /** Reads the fragment in a HEADERS frame. Returns the block if it is complete. */
  begin(
    stream: number,
    flags: number,
    bytes: Uint8Array,
    from: number,
    to: number,
    now: number,
  ): CompleteBlock<Meaning> | undefined {
    const isEnd = (flags & Flag.END_STREAM) !== 0;
    if ((flags & Flag.END_HEADERS) !== 0) {
      return { stream, isEnd, block: this.#decoder.decode(bytes, from, to) };
    }
    this.#partial = {
      stream,
      isEnd,
      beganAt: now,
      parts: [bytes.slice(from, to)],
      length: to - from,
    };
    return undefined;
  }

  /** Reads a CONTINUATION frame. Returns the block if it is complete. */
  continue(
    flags: number,
    bytes: Uint8Array,
    from: number,
    to: number,
  ): CompleteBlock<Meaning> | undefined {
    const partial = this.#partial;
    if (partial === undefined) throw protocolFault("CONTINUATION without HEADERS before it");
    partial.parts.push(bytes.slice(from, to));
    partial.length += to - from;
    // The block cannot be skipped: without it, the dynamic table would be wrong from now on.
    if (partial.length > BLOCK_MAX || partial.parts.length > FRAMES_MAX) {
      throw new ConnectionFault(
        ErrorCode.ENHANCE_YOUR_CALM,
        `a header block of more than ${BLOCK_MAX} bytes, or ${FRAMES_MAX} frames`,
      );
    }
    if ((flags & Flag.END_HEADERS) === 0) return undefined;
    this.#partial = undefined;
    const joined = new Uint8Array(partial.length);
    let at = 0;
    for (const part of partial.parts) {
      joined.set(part, at);
      at += part.length;
    }
    return {
      stream: partial.stream,
      isEnd: partial.isEnd,
      block: this.#decoder.decode(joined, 0, joined.length),
    };
  }
}

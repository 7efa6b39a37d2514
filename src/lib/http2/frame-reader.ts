import { ConnectionFault, ErrorCode, FRAME_HEAD_BYTES, FRAME_MAX } from "./codes.ts";

/** Receives a complete frame. Its payload is `bytes[from, to)`, which is never overwritten. */
export type OnFrame = (
  type: number,
  flags: number,
  stream: number,
  bytes: Uint8Array,
  from: number,
  to: number,
) => void;

/** The first three bytes of an HTTP/1 response, "HTT", if they are read as the length of a frame. */
const HTTP1_LENGTH = 0x48_54_54;

/** Splits a stream of bytes into frames (RFC 9113, 4.1). Buffers one frame at most. */
export class FrameReader {
  readonly #onFrame: OnFrame;
  readonly #frameMax: number;
  /** The buffer for an incomplete frame, sized for either its 9-byte header or the entire frame. */
  #held: Uint8Array | undefined;
  #heldLength = 0;
  #stopped = false;

  /** `frameMax`: the longest payload that is accepted, in bytes. */
  constructor(onFrame: OnFrame, frameMax: number = FRAME_MAX) {
    this.#onFrame = onFrame;
    this.#frameMax = frameMax;
  }

  /** Whether a frame has begun to arrive, but is not complete. */
  get hasPartialFrame(): boolean {
    return this.#held !== undefined;
  }

  /** Bytes of that frame, or of its header, that have not arrived. */
  get missingBytes(): number {
    return this.#held === undefined ? 0 : this.#held.length - this.#heldLength;
  }

  /** Ignores all further input, including the rest of the bytes that `read` is processing. */
  stop(): void {
    this.#stopped = true;
    this.#held = undefined;
  }

  /**
   * Reads `bytes`, starting at `from`.
   * @throws ConnectionFault for a frame that is too long, and anything that `onFrame` throws
   */
  read(bytes: Uint8Array, from: number): void {
    let at = this.#held === undefined ? from : this.#finishHeld(bytes, from);
    while (!this.#stopped && bytes.length - at >= FRAME_HEAD_BYTES) {
      const end = at + this.#frameBytes(bytes, at);
      if (end > bytes.length) break;
      this.#emit(bytes, at, end);
      at = end;
    }
    if (at < bytes.length && !this.#stopped) this.#hold(bytes, at);
  }

  /** Reads the rest of the buffered frame. Returns the position after it in `bytes`. */
  #finishHeld(bytes: Uint8Array, from: number): number {
    let at = from;
    while (this.#held !== undefined && at < bytes.length) {
      const held = this.#held;
      const take = Math.min(held.length - this.#heldLength, bytes.length - at);
      held.set(bytes.subarray(at, at + take), this.#heldLength);
      this.#heldLength += take;
      at += take;
      if (this.#heldLength < held.length) return at;
      const total = this.#frameBytes(held, 0);
      if (total > held.length) {
        this.#held = new Uint8Array(total);
        this.#held.set(held);
        continue;
      }
      this.#held = undefined;
      this.#emit(held, 0, total);
    }
    return at;
  }

  #hold(bytes: Uint8Array, from: number): void {
    const length = bytes.length - from;
    this.#held = new Uint8Array(
      length < FRAME_HEAD_BYTES ? FRAME_HEAD_BYTES : this.#frameBytes(bytes, from),
    );
    this.#held.set(bytes.subarray(from));
    this.#heldLength = length;
  }

  #emit(bytes: Uint8Array, at: number, end: number): void {
    const stream =
      (((bytes[at + 5] ?? 0) & 0x7f) << 24) |
      ((bytes[at + 6] ?? 0) << 16) |
      ((bytes[at + 7] ?? 0) << 8) |
      (bytes[at + 8] ?? 0);
    this.#onFrame(
      bytes[at + 3] ?? 0,
      bytes[at + 4] ?? 0,
      stream,
      bytes,
      at + FRAME_HEAD_BYTES,
      end,
    );
  }

  /**
   * The length of the frame at `at`, including its header, all 9 bytes of which must be present.
   */
  #frameBytes(bytes: Uint8Array, at: number): number {
    const length = ((bytes[at] ?? 0) << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0);
    if (length > this.#frameMax) {
      throw new ConnectionFault(
        ErrorCode.FRAME_SIZE_ERROR,
        length === HTTP1_LENGTH
          ? "it answered in HTTP/1: use the gRPC port, not an HTTP port"
          : `a frame of ${length} bytes; the maximum is ${this.#frameMax}`,
      );
    }
    return FRAME_HEAD_BYTES + length;
  }
}

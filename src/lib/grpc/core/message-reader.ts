import { isError } from "../../base/errors.ts";
import { OVERLOAD } from "../../base/protocol-wording.ts";
import { Status } from "./status.ts";

/**
 * Length of the prefix of each message: one byte that flags compression, and four for the length.
 */
export const PREFIX_BYTES = 5;

/** Limits the memory for incomplete messages, on all connections that share this budget. */
export class ReceiveBudget {
  readonly max: number;
  used = 0;

  constructor(max: number) {
    this.max = max;
  }

  /** Reserves `bytes`. Returns false, and reserves nothing, if fewer are left. */
  take(bytes: number): boolean {
    if (this.used + bytes > this.max) return false;
    this.used += bytes;
    return true;
  }
}

/** The status that explains why a message cannot be read. */
export interface Unreadable {
  readonly code: Status;
  readonly details: string;
}

/** The status for an exhausted budget. */
export const OVERLOADED: Unreadable = {
  code: Status.RESOURCE_EXHAUSTED,
  details: `${OVERLOAD}: too many requests have arrived only in part`,
};

export interface ReaderOptions {
  /** Maximum size of a message, both compressed and decompressed, in bytes. */
  readonly messageMax: number;
  readonly budget: ReceiveBudget;
  /** `undefined` if `encoding` is `identity` or not supported. */
  readonly decompress: ((bytes: Uint8Array, max: number) => Uint8Array) | undefined;
  /** The encoding that the headers specify. */
  readonly encoding: string;
}

/**
 * Splits the data of one stream into messages. Buffers at most one message, until it is complete.
 */
export class MessageReader {
  readonly #options: ReaderOptions;
  /**
   * The part of an incomplete message that has arrived, prefix included. The buffer grows as bytes
   * arrive: a hostile peer may announce a large length in the prefix and send nothing.
   */
  #held = new Uint8Array(0);
  #heldLength = 0;
  #isClosed = false;

  constructor(options: ReaderOptions) {
    this.#options = options;
  }

  /** Whether a message has begun to arrive, but is not complete. */
  get hasPartialMessage(): boolean {
    return this.#heldLength > 0;
  }

  /**
   * Reads `bytes[from, to)` and calls `onMessage` for each message, whose bytes are never
   * overwritten. Returns an error if a message cannot be read. The caller must then call `close`,
   * which returns the buffer to the budget.
   */
  read(
    bytes: Uint8Array,
    from: number,
    to: number,
    onMessage: (message: Uint8Array) => void,
  ): Unreadable | undefined {
    let at = from;
    while (at < to && !this.#isClosed) {
      if (this.#heldLength === 0 && to - at >= PREFIX_BYTES) {
        const end = at + PREFIX_BYTES + lengthAt(bytes, at);
        if (end <= to) {
          const problem = this.#emit(bytes, at, end, onMessage);
          if (problem !== undefined) return problem;
          at = end;
          continue;
        }
      }
      // Buffer the prefix first, and then the message whose length it specifies.
      const wanted =
        this.#heldLength < PREFIX_BYTES ? PREFIX_BYTES : PREFIX_BYTES + lengthAt(this.#held, 0);
      const take = Math.min(wanted - this.#heldLength, to - at);
      if (!this.#hold(bytes, at, at + take, wanted)) return OVERLOADED;
      at += take;
      if (this.#heldLength < PREFIX_BYTES) continue;
      const problem = this.#problemOf(this.#held, 0);
      if (problem !== undefined) return problem;
      const total = PREFIX_BYTES + lengthAt(this.#held, 0);
      if (this.#heldLength < total) continue;
      const held = this.#held;
      this.#release();
      const unreadable = this.#emit(held, 0, total, onMessage);
      if (unreadable !== undefined) return unreadable;
    }
    return undefined;
  }

  /**
   * Frees the buffer, and ignores all further input, including the rest of the bytes that `read` is
   * processing.
   */
  close(): void {
    this.#isClosed = true;
    this.#release();
  }

  #release(): void {
    this.#options.budget.used -= this.#held.length;
    this.#held = new Uint8Array(0);
    this.#heldLength = 0;
  }

  /**
   * Buffers `bytes[from, to)`. `wanted` is the number of bytes that the buffer will need in total.
   * Returns false if the budget is used up.
   */
  #hold(bytes: Uint8Array, from: number, to: number, wanted: number): boolean {
    const length = this.#heldLength + to - from;
    if (length > this.#held.length) {
      const capacity = Math.max(length, Math.min(2 * this.#held.length, wanted), 64);
      if (!this.#options.budget.take(capacity - this.#held.length)) return false;
      const grown = new Uint8Array(capacity);
      grown.set(this.#held.subarray(0, this.#heldLength));
      this.#held = grown;
    }
    this.#held.set(bytes.subarray(from, to), this.#heldLength);
    this.#heldLength = length;
    return true;
  }

  #problemOf(bytes: Uint8Array, at: number): Unreadable | undefined {
    const flag = bytes[at] ?? 0;
    const length = lengthAt(bytes, at);
    const { messageMax, decompress, encoding } = this.#options;
    if (flag > 1) {
      return { code: Status.INTERNAL, details: `a message with the unknown flag ${flag}` };
    }
    if (length > messageMax) return tooLarge(length, messageMax);
    if (flag === 0 || decompress !== undefined) return undefined;
    return encoding === "identity"
      ? { code: Status.INTERNAL, details: "a compressed message without grpc-encoding" }
      : {
          code: Status.UNIMPLEMENTED,
          details: `grpc-encoding ${encoding} is not supported; gzip, deflate and identity are`,
        };
  }

  #emit(
    bytes: Uint8Array,
    at: number,
    end: number,
    onMessage: (message: Uint8Array) => void,
  ): Unreadable | undefined {
    const problem = this.#problemOf(bytes, at);
    if (problem !== undefined) return problem;
    const message = bytes.subarray(at + PREFIX_BYTES, end);
    const { messageMax, decompress } = this.#options;
    if (bytes[at] === 0 || decompress === undefined) {
      onMessage(message);
      return undefined;
    }
    let plain: Uint8Array;
    try {
      plain = decompress(message, messageMax);
    } catch (error) {
      if (isError(error) && error.name === "RangeError") return tooLarge(undefined, messageMax);
      return { code: Status.INTERNAL, details: "a compressed message that is damaged" };
    }
    onMessage(plain);
    return undefined;
  }
}

/** `length` is `undefined` if decompression stopped at the limit. */
function tooLarge(length: number | undefined, max: number): Unreadable {
  const excess =
    length === undefined ? `more than ${max} octets` : `${length} octets, where ${max} are allowed`;
  return { code: Status.RESOURCE_EXHAUSTED, details: `message larger than max: ${excess}` };
}

/** Reads the length from the prefix at `at`. All 5 bytes of the prefix must be present. */
export function lengthAt(bytes: Uint8Array, at: number): number {
  return (
    (((bytes[at + 1] ?? 0) << 24) |
      ((bytes[at + 2] ?? 0) << 16) |
      ((bytes[at + 3] ?? 0) << 8) |
      (bytes[at + 4] ?? 0)) >>>
    0
  );
}

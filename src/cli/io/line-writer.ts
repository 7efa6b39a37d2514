/** Writes lines without blocking, even if the reader is slow or has stopped reading. */

import { Backoff } from "../../lib/base/backoff.ts";
import { isErrno } from "../../lib/disk/disk.ts";

/**
 * Performs a non-blocking write and returns the number of bytes written. Throws the system error,
 * which is `EAGAIN` if the reader must catch up first.
 */
export type Output = (bytes: Uint8Array) => number;

/** The buffer limit: about 15,000 lines, more than an hour of leader changes produces. */
export const WAITING_BYTES_MAX = 4 * 1_048_576;
/** The bytes written per turn of the event loop, equal to the capacity of a pipe. */
const TURN_BYTES = 65_536;
/** The delay between attempts, in ms. It doubles while the reader makes no progress. */
const RETRY = { baseMs: 4, maxMs: 64 };
/** How long an exiting process waits for the reader, in ms: without progress, and in total. */
const LAST_WAIT_MS = { idle: 3_000, total: 5_000 } as const;

interface Waiting {
  readonly line: Uint8Array;
  next: Waiting | undefined;
}

/**
 * Writes each line immediately, so that it is delivered even if the process crashes right
 * afterwards. Lines that cannot be written yet are buffered. When the buffer is full, the oldest
 * lines are dropped, because the newest are more useful for diagnosing a failure.
 */
export class LineWriter {
  readonly #output: Output;
  readonly #gapLine: ((lines: number) => string) | undefined;
  /** The unwritten remainder of a partially written line. */
  #rest: Uint8Array = new Uint8Array();
  #first: Waiting | undefined;
  #last: Waiting | undefined;
  #waitingBytes = 0;
  /** The number of lines dropped since `gapLine` was last written. */
  #gap = 0;
  #dropped = 0;
  /** The total number of bytes written. */
  #written = 0;
  /** The error of the last attempt, if it failed. */
  #lastError: unknown;
  readonly #backoff = new Backoff(RETRY);
  #timer: NodeJS.Timeout | undefined;

  /** @param gapLine creates the line that is written in place of dropped lines */
  constructor(output: Output, gapLine?: (lines: number) => string) {
    this.#output = output;
    this.#gapLine = gapLine;
  }

  /** The total number of dropped lines. */
  get dropped(): number {
    return this.#dropped;
  }

  /** Writes or buffers `line`, which must end with a line feed. Never throws. */
  write(line: string): void {
    this.#add(Buffer.from(line));
    // While the reader is behind, only the retry timer makes system calls.
    if (this.#timer !== undefined) return;
    if (this.#lastError !== undefined || !this.#flush(TURN_BYTES)) this.#retryLater();
  }

  /** Flushes the buffer when the process exits, blocking for at most `LAST_WAIT_MS`. */
  end(now: () => number, sleep: (ms: number) => void): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const start = now();
    let progress = start;
    for (;;) {
      const before = this.#written;
      if (this.#flush(Number.POSITIVE_INFINITY) || !isErrno(this.#lastError, "EAGAIN")) return;
      if (this.#written > before) progress = now();
      else if (now() - progress >= LAST_WAIT_MS.idle) return;
      if (now() - start >= LAST_WAIT_MS.total) return;
      sleep(RETRY.baseMs);
    }
  }

  #retryLater(): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (!this.#flush(TURN_BYTES)) this.#retryLater();
    }, this.#backoff.next()).unref();
  }

  #add(line: Uint8Array): void {
    const added: Waiting = { line, next: undefined };
    if (this.#last === undefined) this.#first = added;
    else this.#last.next = added;
    this.#last = added;
    this.#waitingBytes += line.length;
    while (this.#waitingBytes > WAITING_BYTES_MAX) this.#drop();
  }

  #drop(): void {
    this.#removeFirst();
    this.#count();
  }

  #count(): void {
    this.#dropped += 1;
    this.#gap += 1;
  }

  #removeFirst(): void {
    this.#waitingBytes -= this.#first?.line.length ?? 0;
    this.#first = this.#first?.next;
    if (this.#first === undefined) this.#last = undefined;
  }

  /** Writes up to about `bytesMax` bytes. Returns whether the buffer is now empty. */
  #flush(bytesMax: number): boolean {
    for (let left = bytesMax; left > 0;) {
      const isRest = this.#rest.length > 0;
      const isGap = !isRest && this.#gap > 0 && this.#gapLine !== undefined;
      let bytes = this.#first?.line;
      if (isRest) bytes = this.#rest;
      else if (isGap) bytes = Buffer.from(this.#gapLine?.(this.#gap) ?? "");
      if (bytes === undefined) return true;
      const written = this.#put(bytes);
      if (written === 0) return this.#first === undefined && this.#rest.length === 0;
      this.#rest = bytes.subarray(written);
      if (isGap) this.#gap = 0;
      else if (!isRest) this.#removeFirst();
      left -= written;
    }
    return false;
  }

  /** Returns the number of bytes written. */
  #put(bytes: Uint8Array): number {
    try {
      const written = this.#output(bytes);
      this.#written += written;
      this.#lastError = undefined;
      this.#backoff.reset();
      return written;
    } catch (error) {
      this.#lastError = error;
      if (isErrno(error, "EPIPE")) this.#discard();
      return 0;
    }
  }

  /**
   * Drops all output after the reader has gone, so that the next reader of a named pipe starts at a
   * line boundary.
   */
  #discard(): void {
    if (this.#rest.length > 0) this.#count();
    this.#rest = new Uint8Array();
    while (this.#first !== undefined) this.#drop();
  }
}

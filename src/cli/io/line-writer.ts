/** Writes lines to a reader that may be slow, or not read at all, without ever waiting for it. */
import { isErrno } from "../../disk/disk.ts";

/**
 * Hands bytes to the system without waiting. Returns how many it took, or throws its error:
 * `EAGAIN` if the reader has to read first.
 */
export type Output = (bytes: Uint8Array) => number;

/** Lines that wait for the reader: about 15,000, more than an hour of leader changes brings. */
export const WAITING_BYTES_MAX = 4 * 1_048_576;
/** Written in one turn of the event loop: as much as a pipe holds. */
const TURN_BYTES = 65_536;
/** Between two attempts, ms: doubled while the reader takes nothing. */
const RETRY_MS = { first: 4, last: 64 } as const;
/** How long a process that ends waits for its reader, ms: one that takes nothing, and any. */
const LAST_WAIT_MS = { idle: 3_000, total: 5_000 } as const;

interface Waiting {
  readonly line: Uint8Array;
  next: Waiting | undefined;
}

/**
 * Gives each line to the system at once, so that it arrives even if the process crashes right
 * after it. Lines that the system does not take wait in a buffer. When that is full, the oldest are
 * dropped: the newest say more about a server that is in trouble.
 */
export class LineWriter {
  readonly #output: Output;
  readonly #gapLine: ((lines: number) => string) | undefined;
  /** The end of a line whose beginning was written. */
  #rest: Uint8Array = new Uint8Array();
  #first: Waiting | undefined;
  #last: Waiting | undefined;
  #waitingBytes = 0;
  /** Lines dropped since `gapLine` was last written. */
  #gap = 0;
  #dropped = 0;
  /** Bytes. */
  #written = 0;
  /** Why the last attempt wrote nothing. */
  #refusal: unknown;
  #retryMs: number = RETRY_MS.first;
  #timer: NodeJS.Timeout | undefined;

  /** `gapLine` makes the line that stands in the place of dropped ones. */
  constructor(output: Output, gapLine?: (lines: number) => string) {
    this.#output = output;
    this.#gapLine = gapLine;
  }

  /** How many lines were dropped since the start. */
  get dropped(): number {
    return this.#dropped;
  }

  /** `line` ends with a line feed. Never throws. */
  write(line: string): void {
    this.#add(Buffer.from(line));
    // While the reader is behind, a line costs its caller no system call.
    if (this.#timer !== undefined) return;
    if (this.#refusal !== undefined || !this.#flush(TURN_BYTES)) this.#retryLater();
  }

  /** Called when the process ends: gives the reader a last chance to take what waits. */
  end(now: () => number, sleep: (ms: number) => void): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const start = now();
    let progress = start;
    for (;;) {
      const before = this.#written;
      if (this.#flush(Number.POSITIVE_INFINITY) || !isErrno(this.#refusal, "EAGAIN")) return;
      if (this.#written > before) progress = now();
      else if (now() - progress >= LAST_WAIT_MS.idle) return;
      if (now() - start >= LAST_WAIT_MS.total) return;
      sleep(RETRY_MS.first);
    }
  }

  #retryLater(): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (!this.#flush(TURN_BYTES)) this.#retryLater();
    }, this.#retryMs).unref();
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS.last);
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

  /** Writes up to about `bytesMax`. Returns whether nothing waits any more. */
  #flush(bytesMax: number): boolean {
    for (let left = bytesMax; left > 0; ) {
      const isRest = this.#rest.length > 0;
      const isGap = !isRest && this.#gap > 0 && this.#gapLine !== undefined;
      const bytes = isRest
        ? this.#rest
        : isGap
          ? Buffer.from(this.#gapLine?.(this.#gap) ?? "")
          : this.#first?.line;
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

  /** Returns how many bytes the system took. */
  #put(bytes: Uint8Array): number {
    try {
      const written = this.#output(bytes);
      this.#written += written;
      this.#refusal = undefined;
      this.#retryMs = RETRY_MS.first;
      return written;
    } catch (error) {
      this.#refusal = error;
      if (isErrno(error, "EPIPE")) this.#discard();
      return 0;
    }
  }

  /** The reader is gone. Another one, of a named pipe, starts with a whole line. */
  #discard(): void {
    if (this.#rest.length > 0) this.#count();
    this.#rest = new Uint8Array();
    while (this.#first !== undefined) this.#drop();
  }
}

import type { PingUser } from "./pings.ts";

/** A peer that acknowledges PINGs never has this many resets left to read. */
const MAX = 65_536;
/** Number of resets after which a PING is sent. */
const PING_AFTER = 64;

/**
 * Streams that we reset while the peer could still send on them. Frames that arrive on such a
 * stream were already in flight, and are ignored (RFC 9113, 5.1). The id of a stream is forgotten
 * when the peer acknowledges a PING that was sent after the reset.
 */
export class LateStreams implements PingUser {
  readonly #ids = new Set<number>();
  /** Ids of streams that were reset after the last PING. */
  #new: number[] = [];
  /** Ids of streams that were reset between the last two PINGs. */
  #pinged: number[] = [];

  get wantsPing(): boolean {
    return this.#new.length >= PING_AFTER;
  }

  get isFull(): boolean {
    return this.#new.length + this.#pinged.length > MAX;
  }

  has(id: number): boolean {
    return this.#ids.has(id);
  }

  add(id: number): void {
    this.#ids.add(id);
    this.#new.push(id);
  }

  /** Called when the peer has also ended or reset the stream `id`. */
  delete(id: number): void {
    this.#ids.delete(id);
  }

  onPing(): void {
    this.#pinged = this.#new;
    this.#new = [];
  }

  onAnswer(): void {
    for (const id of this.#pinged) this.#ids.delete(id);
    this.#pinged = [];
  }
}

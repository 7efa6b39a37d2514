/**
 * Our PINGs, one at a time. A peer processes frames in the order in which they were sent (RFC 9113,
 * 5), so its acknowledgement of a PING proves that it has read everything that was sent before.
 */
import { FrameType } from "./codes.ts";
import type { Output } from "./output.ts";

const PAYLOAD_BYTES = 8;

/** A part of the connection that needs to know which of its frames the peer has read. */
export interface PingUser {
  /** Whether enough of its frames may be unread to warrant a PING. */
  readonly wantsPing: boolean;
  /** A PING is being sent, after all frames so far. */
  onPing(): void;
  /** The peer has acknowledged the PING, so it has read all frames before it. */
  onAnswer(): void;
}

export class Pings {
  #number = 0;
  #isUnanswered = false;
  #isRequested = false;
  readonly #users: readonly PingUser[];

  constructor(users: readonly PingUser[]) {
    this.#users = users;
  }

  /** The number of the last PING that was sent. The first has number 1. */
  get number(): number {
    return this.#number;
  }

  /** Requests a PING after all frames so far, and returns its number. */
  request(): number {
    this.#isRequested = true;
    return this.#number + 1;
  }

  /** Whether a PING is to be sent: only one may be unanswered at a time. */
  get isDue(): boolean {
    return !this.#isUnanswered && (this.#isRequested || this.#users.some(wantsPing));
  }

  sendIfDue(out: Output): void {
    if (!this.isDue) return;
    this.#number += 1;
    this.#isUnanswered = true;
    this.#isRequested = false;
    out.frame(PAYLOAD_BYTES, FrameType.PING, 0, 0);
    out.uint32(0);
    out.uint32(this.#number);
    for (const user of this.#users) user.onPing();
  }

  /** Returns whether the payload `bytes[from, from + 8)` answers the PING that is unanswered. */
  onAnswer(bytes: Uint8Array, from: number): boolean {
    const view = new DataView(bytes.buffer, bytes.byteOffset + from, PAYLOAD_BYTES);
    if (!this.#isUnanswered || view.getUint32(0) !== 0 || view.getUint32(4) !== this.#number) {
      return false;
    }
    this.#isUnanswered = false;
    for (const user of this.#users) user.onAnswer();
    return true;
  }
}

function wantsPing(user: PingUser): boolean {
  return user.wantsPing;
}

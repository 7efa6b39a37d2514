/** The queue of messages to one peer on one lane. */
import { joined, lengthOf, type Pieces, sliceOf } from "../../lib/base/encoding/pieces.ts";
import { encodeMessages, encodeRequest, FRAME_BYTES, PART_OVERHEAD } from "./frames.ts";

export interface LaneLimits {
  readonly bytesMax: number;
  readonly messagesMax: number;
  /**
   * Which message to drop when the buffer is full. The control lane uses `drop-oldest`, because
   * later votes and acknowledgements subsume earlier ones and old heartbeats are useless. Entries
   * and snapshots use `drop-newest`, because the receiver cannot use anything after a gap.
   */
  readonly whenFull: "drop-oldest" | "drop-newest";
}

interface Waiting {
  readonly type: "message" | "forming";
  readonly pieces: Pieces;
  readonly length: number;
  /** Used only for the type `message`. */
  readonly checksum: number;
  /** The number of bytes already sent in earlier frames. */
  sent: number;
}

/** A queue bounded in both bytes and messages. A single message always fits. */
export class LaneBuffer {
  readonly #limits: LaneLimits;
  #waiting: Waiting[] = [];
  #bytes = 0;

  constructor(limits: LaneLimits) {
    this.#limits = limits;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get messages(): number {
    return this.#waiting.length;
  }

  /** @returns the number of dropped messages, which may include the new one. */
  push(type: Waiting["type"], pieces: Pieces, checksum: number): number {
    const length = lengthOf(pieces);
    let dropped = 0;
    while (!this.#hasRoom(length)) {
      dropped += 1;
      if (this.#limits.whenFull === "drop-newest" || !this.#dropOldest()) return dropped;
    }
    this.#waiting.push({ type, pieces, length, checksum, sent: 0 });
    this.#bytes += length;
    return dropped;
  }

  /**
   * Dequeues and encodes as much as fits into one frame. Returns undefined if the queue is empty.
   */
  take(): Pieces | undefined {
    const [first] = this.#waiting;
    if (first?.type === "forming") {
      this.#waiting.shift();
      this.#bytes -= first.length;
      return [encodeRequest({ type: "forming", bytes: joined(first.pieces) })];
    }
    const parts: Pieces[] = [];
    const checksums: number[] = [];
    let room = FRAME_BYTES;
    let taken = 0;
    for (let head = first; head?.type === "message" && room > PART_OVERHEAD;) {
      const to = Math.min(head.length, head.sent + room - PART_OVERHEAD);
      const part = to - head.sent;
      parts.push(part === head.length ? head.pieces : sliceOf(head.pieces, head.sent, to));
      room -= part + PART_OVERHEAD;
      head.sent = to;
      this.#bytes -= part;
      if (to < head.length) break;
      checksums.push(head.checksum);
      taken += 1;
      head = this.#waiting[taken];
    }
    this.#waiting.splice(0, taken);
    if (parts.length === 0) return undefined;
    return encodeMessages(parts, (this.#waiting[0]?.sent ?? 0) > 0, checksums);
  }

  /** @returns how many messages were dropped. */
  clear(): number {
    const { length } = this.#waiting;
    this.#waiting = [];
    this.#bytes = 0;
    return length;
  }

  #hasRoom(bytes: number): boolean {
    const { bytesMax, messagesMax } = this.#limits;
    return (
      this.#waiting.length === 0 ||
      (this.#waiting.length < messagesMax && this.#bytes + bytes <= bytesMax)
    );
  }

  /** Never drops a partially sent message. @returns false if there is no other message. */
  #dropOldest(): boolean {
    const at = this.#waiting[0]?.sent === 0 ? 0 : 1;
    const [oldest] = this.#waiting.splice(at, 1);
    if (oldest === undefined) return false;
    this.#bytes -= oldest.length;
    return true;
  }
}

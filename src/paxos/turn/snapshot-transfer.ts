/**
 * The receiving half of a snapshot transfer (S1); `snapshot-server.ts` has the sending one. The
 * receiver requests pieces, a window of them at a time, and requests more only as its disk stores
 * them. So neither node holds much in memory, and the sender does not have to track the transfer.
 * Requests name the snapshot's id, so pieces of two snapshots are never mixed.
 */
import { crc32 } from "node:zlib";
import type { NodeId, Slot } from "../../base/ids.ts";
import { mark } from "../../base/marks.ts";
import type { SnapshotToPull } from "../core/model/effects.ts";
import type {
  Outgoing,
  SnapshotChunkMessage,
  SnapshotRequestMessage,
} from "../core/model/messages.ts";
import type { CoreOptions } from "../core/model/options.ts";
import type { SnapshotMeta } from "../core/model/snapshot.ts";

/** Work that a turn passes to the runtime, which executes it in order. */
export type SnapshotWork =
  /**
   * Begin to receive `meta`. What was received of another snapshot is deleted; what was received of
   * this one is kept.
   */
  | { readonly type: "stage"; readonly meta: SnapshotMeta }
  /** Append bytes to the snapshot that is being received. Answered with `snapshot-stored`. */
  | { readonly type: "store"; readonly id: string; readonly bytes: Uint8Array }
  /**
   * All bytes are stored: check them, and let the state machine build its state. Answered with
   * `snapshot-staged` or `snapshot-refused`.
   */
  | { readonly type: "finish"; readonly meta: SnapshotMeta }
  /** Delete the snapshot, finished or not, if it exists. */
  | { readonly type: "drop"; readonly id: string }
  /** Read a piece for a peer. Answered with `snapshot-read`. */
  | { readonly type: "read"; readonly request: SnapshotPiece }
  /** Compare the snapshot's bytes with its checksum. Answered with `snapshot-checked`. */
  | { readonly type: "check"; readonly meta: SnapshotMeta };

/** A piece of one of this node's snapshots that a peer asked for. */
export interface SnapshotPiece {
  readonly to: NodeId;
  readonly snapshot: string;
  readonly position: number;
  readonly length: number;
}

/** The progress of a transfer, for `PaxosNode.status()`. */
export interface SnapshotProgress {
  readonly peer: NodeId;
  /** The snapshot holds the state after the entry at this slot. */
  readonly slot: Slot;
  /** Bytes that were transferred, `of` the snapshot's size. */
  readonly bytes: number;
  readonly of: number;
}

/**
 * While a node builds the state of a snapshot, it sends its source so many requests for no bytes in
 * `snapshotTicks`. They keep the snapshot there, and the log after it.
 */
const SIGNS_OF_LIFE = 5;

const NOTHING_YET = { stored: 0, received: 0 };

/** A transfer to this node. Positions are in bytes, times in ticks. */
interface Pull extends SnapshotToPull {
  /** Bytes from the start that are stored on this disk. */
  stored: number;
  /** Bytes from the start that were received without a gap. */
  received: number;
  /** Bytes from the start that were requested. */
  requested: number;
  beganAt: number;
  /** When `received` or `stored` last grew. */
  movedAt: number;
  /** When the last request was sent. */
  askedAt: number;
  /** Bytes that may be requested as of `allowedAt`. They grow with time, up to one window. */
  allowed: number;
  allowedAt: number;
  /** Pieces that arrived before an earlier one, by position. The window limits them. */
  readonly early: Map<number, Uint8Array>;
  isFinishing: boolean;
}

/** The receiving node's half: one snapshot at a time. */
export class SnapshotReceiver {
  readonly #options: CoreOptions;
  #pull: Pull | undefined;
  /**
   * Whether no transfer is in progress. A `#pull` that was given up is kept, so that another
   * transfer of the same snapshot resumes with the bytes on disk.
   */
  #isIdle = true;

  constructor(options: CoreOptions) {
    this.#options = options;
  }

  get progress(): SnapshotProgress | undefined {
    if (this.#pull === undefined || this.#isIdle) return undefined;
    const { from: peer, meta, stored } = this.#pull;
    return { peer, slot: meta.slot, bytes: stored, of: meta.bytes };
  }

  /** A snapshot of which bytes are on this disk, but whose transfer was given up. */
  get leftover(): SnapshotMeta | undefined {
    return this.#isIdle ? this.#pull?.meta : undefined;
  }

  holds(id: string): boolean {
    return this.#pull?.meta.id === id;
  }

  /** The peer that sends this snapshot. */
  sourceOf(id: string): NodeId | undefined {
    return this.holds(id) && !this.#isIdle ? this.#pull?.from : undefined;
  }

  begin({ from, meta }: SnapshotToPull, tick: number, work: SnapshotWork[]): void {
    const before = this.#pull;
    // Pieces that were received but are not stored yet will be stored: the runtime works in order.
    const { stored, received } =
      before?.meta.id === meta.id && !before.isFinishing ? before : NOTHING_YET;
    if (received > 0) mark("snapshot-resume");
    if (before !== undefined && before.meta.id !== meta.id)
      work.push({ type: "drop", id: before.meta.id });
    this.#pull = {
      from,
      meta,
      stored,
      received,
      requested: received,
      beganAt: tick,
      movedAt: tick,
      askedAt: tick,
      allowed: this.#options.snapshotWindowBytes,
      allowedAt: tick,
      early: new Map(),
      isFinishing: false,
    };
    this.#isIdle = false;
    work.push({ type: "stage", meta });
    this.#finishIfWhole(this.#pull, work);
  }

  /** @returns "gone" if the sender no longer has the snapshot. */
  onChunk(
    from: NodeId,
    { snapshot, position, bytes, crc }: SnapshotChunkMessage,
    tick: number,
    work: SnapshotWork[],
  ): "gone" | undefined {
    const pull = this.#pull;
    if (
      pull === undefined ||
      this.#isIdle ||
      pull.meta.id !== snapshot ||
      pull.from !== from ||
      pull.isFinishing
    )
      return undefined;
    if (bytes === undefined) return "gone";
    const isAsked = position >= pull.received && position + bytes.length <= pull.requested;
    const isTooMany =
      pull.early.size * this.#options.snapshotChunkBytes > this.#options.snapshotWindowBytes;
    if (!isAsked || isTooMany || bytes.length === 0 || crc32(bytes) !== crc) return undefined;
    pull.early.set(position, bytes);
    for (
      let next = pull.early.get(pull.received);
      next !== undefined;
      next = pull.early.get(pull.received)
    ) {
      pull.early.delete(pull.received);
      pull.received += next.length;
      pull.movedAt = tick;
      work.push({ type: "store", id: snapshot, bytes: next });
    }
    return undefined;
  }

  /** The first `bytes` bytes are on this disk. */
  onStored(id: string, bytes: number, tick: number, work: SnapshotWork[]): void {
    const pull = this.#pull;
    if (pull === undefined || pull.meta.id !== id) return;
    pull.stored = bytes;
    pull.movedAt = tick;
    if (!this.#isIdle) this.#finishIfWhole(pull, work);
  }

  /** The requests that the window and the transfer rate allow now. */
  ask(tick: number): readonly Outgoing<SnapshotRequestMessage>[] {
    const pull = this.#pull;
    if (pull === undefined || this.#isIdle) return [];
    if (pull.isFinishing) return this.#signOfLife(pull, tick);
    if (tick - Math.max(pull.movedAt, pull.askedAt) >= this.#options.retransmitTicks)
      pull.requested = pull.received; // a request or a piece was lost: repeat the requests
    const { snapshotChunkBytes, snapshotWindowBytes, snapshotBytesPerSecond, tickMs } =
      this.#options;
    const grown = (tick - pull.allowedAt) * snapshotBytesPerSecond * (tickMs / 1000);
    pull.allowed = Math.min(snapshotWindowBytes, pull.allowed + grown);
    pull.allowedAt = tick;
    const requests: Outgoing<SnapshotRequestMessage>[] = [];
    while (
      pull.requested < pull.meta.bytes &&
      pull.requested - pull.stored + snapshotChunkBytes <= snapshotWindowBytes &&
      pull.allowed > 0
    ) {
      const length = Math.min(snapshotChunkBytes, pull.meta.bytes - pull.requested);
      requests.push({
        to: pull.from,
        message: {
          type: "snapshot-request",
          snapshot: pull.meta.id,
          position: pull.requested,
          length,
        },
      });
      pull.requested += length;
      pull.allowed -= length;
      pull.askedAt = tick;
    }
    return requests;
  }

  /**
   * Whether the transfer has made no progress for too long. Does not count the time in which this
   * node finishes the snapshot: another sender would not be faster.
   */
  isStuck(tick: number): boolean {
    return (
      this.#pull !== undefined &&
      !this.#isIdle &&
      !this.#pull.isFinishing &&
      tick - this.#pull.movedAt >= this.#options.snapshotTicks
    );
  }

  /** Whether the source has sent anything since `begin`. If so, it may be only slow. */
  get hasBegun(): boolean {
    return this.#pull !== undefined && this.#pull.movedAt > this.#pull.beganAt;
  }

  /** Keeps what is stored, for another transfer of the same snapshot. @returns that snapshot. */
  giveUp(): SnapshotMeta | undefined {
    const meta = this.#isIdle ? undefined : this.#pull?.meta;
    this.#isIdle = true;
    return meta;
  }

  /** The snapshot is complete, or its bytes were deleted. */
  forget(): void {
    this.#pull = undefined;
    this.#isIdle = true;
  }

  #signOfLife(pull: Pull, tick: number): readonly Outgoing<SnapshotRequestMessage>[] {
    if ((tick - pull.askedAt) * SIGNS_OF_LIFE < this.#options.snapshotTicks) return [];
    pull.askedAt = tick;
    const { id: snapshot, bytes: position } = pull.meta;
    return [
      { to: pull.from, message: { type: "snapshot-request", snapshot, position, length: 0 } },
    ];
  }

  #finishIfWhole(pull: Pull, work: SnapshotWork[]): void {
    if (pull.isFinishing || pull.stored < pull.meta.bytes) return;
    pull.isFinishing = true;
    work.push({ type: "finish", meta: pull.meta });
  }
}

/**
 * The receiving half of a snapshot transfer (S1); `snapshot-server.ts` has the sending half. The
 * receiver requests one window of chunks at a time, and requests more only as its disk stores them.
 * Neither node therefore holds much in memory, and the sender does not have to track the transfer.
 * Requests include the snapshot's id, so chunks of two snapshots are never mixed.
 */
import { crc32 } from "node:zlib";
import type { NodeId, Slot } from "../../lib/base/ids.ts";
import { mark } from "../core/marks.ts";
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
   * Start receiving `meta`. Data already received is kept if it belongs to this snapshot, and
   * deleted otherwise.
   */
  | { readonly type: "stage"; readonly meta: SnapshotMeta }
  /** Append bytes to the snapshot that is being received. The result is `snapshot-stored`. */
  | { readonly type: "store"; readonly id: string; readonly bytes: Uint8Array }
  /**
   * Verify the fully stored snapshot, and have the state machine build its state. The result is
   * `snapshot-staged` or `snapshot-refused`.
   */
  | { readonly type: "finish"; readonly meta: SnapshotMeta }
  /** Delete the snapshot, finished or not, if it exists. */
  | { readonly type: "drop"; readonly id: string }
  /** Read a chunk for a peer. The result is `snapshot-read`. */
  | { readonly type: "read"; readonly request: SnapshotPiece }
  /** Verify the snapshot's checksum. The result is `snapshot-checked`. */
  | { readonly type: "check"; readonly meta: SnapshotMeta };

/** A chunk of a local snapshot that a peer has requested. */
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
  /** The number of bytes transferred. `of` is the size of the snapshot. */
  readonly bytes: number;
  readonly of: number;
}

/**
 * The number of keepalives (zero-length requests) that a node sends per `snapshotTicks` while it
 * stores a snapshot or builds its state. They make the source retain it, and the log after it.
 */
const KEEPALIVES = 5;

const NOTHING_YET = { stored: 0, received: 0 };

/** A transfer to this node. Positions are in bytes, times in ticks. */
interface Pull extends SnapshotToPull {
  /** The length of the prefix that is stored on this disk. */
  stored: number;
  /** The length of the prefix that was received without a gap. */
  received: number;
  /** The length of the prefix that was requested. */
  requested: number;
  beganAt: number;
  /** When `received` or `stored` last grew. */
  movedAt: number;
  /** When the last request was sent. */
  askedAt: number;
  /** The position of the byte that the latest probe requested, until its reply has arrived. */
  probed: number | undefined;
  /** The rate limit's byte budget as of `allowedAt`. It grows with time, up to one window. */
  allowed: number;
  allowedAt: number;
  /** Chunks that arrived out of order, by position. The window bounds their number. */
  readonly early: Map<number, Uint8Array>;
  isFinishing: boolean;
}

/** Receives one snapshot at a time. */
export class SnapshotReceiver {
  readonly #options: CoreOptions;
  #pull: Pull | undefined;
  /**
   * Whether no transfer is in progress. An abandoned `#pull` is kept, so that a later transfer of
   * the same snapshot resumes from the bytes on disk.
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

  /** A partially stored snapshot whose transfer was abandoned. */
  get leftover(): SnapshotMeta | undefined {
    return this.#isIdle ? this.#pull?.meta : undefined;
  }

  holds(id: string): boolean {
    return this.#pull?.meta.id === id;
  }

  /** Returns the peer that is sending this snapshot. */
  sourceOf(id: string): NodeId | undefined {
    return this.holds(id) && !this.#isIdle ? this.#pull?.from : undefined;
  }

  begin({ from, meta }: SnapshotToPull, tick: number, work: SnapshotWork[]): void {
    const before = this.#pull;
    // Chunks that were received but not stored yet will still be stored, because the runtime
    // executes operations in order.
    const { stored, received } =
      before?.meta.id === meta.id && !before.isFinishing ? before : NOTHING_YET;
    if (received > 0) mark("snapshot-resume");
    if (before !== undefined && before.meta.id !== meta.id) {
      work.push({ type: "drop", id: before.meta.id });
    }
    this.#pull = {
      from,
      meta,
      stored,
      received,
      requested: received,
      beganAt: tick,
      movedAt: tick,
      askedAt: tick,
      probed: undefined,
      allowed: this.#options.snapshotWindowBytes,
      allowedAt: tick,
      early: new Map(),
      isFinishing: false,
    };
    this.#isIdle = false;
    work.push({ type: "stage", meta });
    this.#finishIfComplete(this.#pull, work);
  }

  /** @returns "gone" if the transfer must end, because the sender no longer has the snapshot. */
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
    ) {
      return undefined;
    }
    // S1: chunks that still wait for the disk may complete the snapshot, and the next transfer would
    // only queue behind them. If more are needed, a later request receives this reply again.
    if (bytes === undefined) return pull.stored < pull.received ? undefined : "gone";
    if (bytes.length === 1 && position > pull.received) {
      // The reply to a probe has overtaken a chunk, so that chunk or its request was lost.
      if (position === pull.probed) {
        pull.requested = pull.received;
        pull.probed = undefined;
      }
      return undefined;
    }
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

  /** Records that the first `bytes` bytes are on this disk. */
  onStored(id: string, bytes: number, tick: number, work: SnapshotWork[]): void {
    const pull = this.#pull;
    if (pull === undefined || pull.meta.id !== id) return;
    pull.stored = bytes;
    pull.movedAt = tick;
    if (!this.#isIdle) this.#finishIfComplete(pull, work);
  }

  /** Returns the requests that the window and the rate limit currently allow. */
  ask(tick: number): readonly Outgoing<SnapshotRequestMessage>[] {
    const pull = this.#pull;
    if (pull === undefined || this.#isIdle) return [];
    const isLate = tick - Math.max(pull.movedAt, pull.askedAt) >= this.#options.retransmitTicks;
    if (isLate && pull.requested > pull.received) return this.#probe(pull, tick);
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
    return pull.requested > pull.received ? requests : this.#keepAlive(pull, tick);
  }

  /**
   * Whether the transfer has made no progress for too long. The time that this node spends
   * storing or finishing the snapshot does not count, because another sender would not shorten it.
   */
  isStuck(tick: number, timeoutTicks: number): boolean {
    return (
      this.#pull !== undefined &&
      !this.#isIdle &&
      this.#pull.requested > this.#pull.received &&
      tick - this.#pull.movedAt >= timeoutTicks
    );
  }

  /** Whether the source has sent anything since `begin`. If so, it may just be slow. */
  get hasBegun(): boolean {
    return this.#pull !== undefined && this.#pull.movedAt > this.#pull.beganAt;
  }

  /** Abandons the transfer, but keeps the stored data for a retry. @returns the snapshot. */
  giveUp(): SnapshotMeta | undefined {
    const meta = this.#isIdle ? undefined : this.#pull?.meta;
    this.#isIdle = true;
    return meta;
  }

  /** Called when the snapshot is complete or its data has been deleted. */
  forget(): void {
    this.#pull = undefined;
    this.#isIdle = true;
  }

  /** C5. Requests the last requested byte again. The source sends it after all earlier chunks. */
  #probe(pull: Pull, tick: number): readonly Outgoing<SnapshotRequestMessage>[] {
    const position = pull.requested - 1;
    pull.probed = position;
    pull.askedAt = tick;
    const snapshot = pull.meta.id;
    return [
      { to: pull.from, message: { type: "snapshot-request", snapshot, position, length: 1 } },
    ];
  }

  #keepAlive(pull: Pull, tick: number): readonly Outgoing<SnapshotRequestMessage>[] {
    if ((tick - pull.askedAt) * KEEPALIVES < this.#options.snapshotTicks) return [];
    pull.askedAt = tick;
    const { id: snapshot, bytes: position } = pull.meta;
    return [
      { to: pull.from, message: { type: "snapshot-request", snapshot, position, length: 0 } },
    ];
  }

  #finishIfComplete(pull: Pull, work: SnapshotWork[]): void {
    if (pull.isFinishing || pull.stored < pull.meta.bytes) return;
    pull.isFinishing = true;
    work.push({ type: "finish", meta: pull.meta });
  }
}

/**
 * The sending half of a snapshot transfer (S1). It tracks the snapshots on this disk, and decides
 * how long each is kept.
 */
import { crc32 } from "node:zlib";
import type { NodeId, Slot } from "../../lib/base/ids.ts";
import type {
  Outgoing,
  SnapshotChunkMessage,
  SnapshotRequestMessage,
} from "../core/model/messages.ts";
import type { CoreOptions } from "../core/model/options.ts";
import type { SnapshotMeta } from "../core/model/snapshot.ts";
import type { SnapshotPiece, SnapshotProgress, SnapshotWork } from "./snapshot-transfer.ts";

/** The maximum number of pending chunk reads per peer. Further requests are ignored. */
const READS_MAX = 256;
/** Deleting a snapshot smaller than this would not help a full disk. */
const LARGE_BYTES = 1024 * 1024;
/** An intact snapshot is not verified again for this multiple of `snapshotTicks`. */
const CHECKED_FOR = 10;

/** A transfer from this node to a peer. */
interface Serving {
  snapshot: string;
  /** The end position of the furthest chunk sent to the peer. */
  bytes: number;
  /** The tick of the latest request. */
  at: number;
  /** The positions of the chunks that are being read for the peer. */
  readonly reads: Set<number>;
}

/** The state that determines how long a snapshot is kept. */
interface Retention {
  readonly newest: Slot;
  readonly compactedThrough: Slot;
  /** Whether the disk has no room for a second snapshot, unless it is small. */
  readonly isTight: boolean;
}

/**
 * Tracks which peers have recently sent requests, so that the snapshots they are receiving and the
 * log after those snapshots are retained.
 */
export class SnapshotServer {
  readonly #options: CoreOptions;
  readonly #own = new Map<string, SnapshotMeta>();
  readonly #serving = new Map<NodeId, Serving>();
  /** For each snapshot found intact, the tick from which it may be verified again. */
  readonly #checked = new Map<string, number>();
  #isChecking = false;

  /** @param own the snapshots on this disk */
  constructor(options: CoreOptions, own: readonly (SnapshotMeta | undefined)[]) {
    this.#options = options;
    for (const meta of own) if (meta !== undefined) this.add(meta);
  }

  add(meta: SnapshotMeta): void {
    this.#own.set(meta.id, meta);
  }

  has(id: string): boolean {
    return this.#own.has(id);
  }

  get progress(): readonly SnapshotProgress[] {
    return [...this.#serving].flatMap(([peer, { snapshot, bytes }]) => {
      const meta = this.#own.get(snapshot);
      return meta === undefined ? [] : [{ peer, slot: meta.slot, bytes, of: meta.bytes }];
    });
  }

  /** The slot of the oldest snapshot that a peer is receiving. */
  get servedFrom(): Slot | undefined {
    let lowest: Slot | undefined;
    for (const { snapshot } of this.#serving.values()) {
      const at = this.#own.get(snapshot)?.slot;
      if (at !== undefined && (lowest === undefined || at < lowest)) lowest = at;
    }
    return lowest;
  }

  onRequest(
    to: NodeId,
    { snapshot, position, length }: SnapshotRequestMessage,
    tick: number,
  ): SnapshotWork | Outgoing<SnapshotChunkMessage> | undefined {
    if (!this.#own.has(snapshot)) return gone(to, snapshot, position);
    const known = this.#serving.get(to);
    const serving =
      known?.snapshot === snapshot
        ? known
        : { snapshot, bytes: 0, at: tick, reads: new Set<number>() };
    serving.at = tick;
    this.#serving.set(to, serving);
    if (length === 0) return undefined; // a keepalive, sent while the peer builds the state
    // A peer retries a request that a slow disk has not completed yet. Reading the chunk again
    // would slow the disk further, until it served only requests that had already timed out.
    if (serving.reads.has(position)) return undefined;
    if (serving.reads.size >= READS_MAX) return undefined; // the peer will retry
    serving.reads.add(position);
    return {
      type: "read",
      request: {
        to,
        snapshot,
        position,
        length: Math.min(length, this.#options.snapshotChunkBytes),
      },
    };
  }

  /**
   * Whether a peer that was sent the whole snapshot is starting over. The snapshot may then be
   * damaged, and the peer's report of that may have been lost.
   */
  beginsAgain(from: NodeId, { snapshot, position }: SnapshotRequestMessage): boolean {
    const serving = this.#serving.get(from);
    const bytes = this.#own.get(snapshot)?.bytes ?? Number.POSITIVE_INFINITY;
    return position === 0 && serving?.snapshot === snapshot && serving.bytes >= bytes;
  }

  /** @param bytes undefined if the snapshot could not be read. */
  onRead(
    { to, snapshot, position }: SnapshotPiece,
    bytes: Uint8Array | undefined,
  ): Outgoing<SnapshotChunkMessage> {
    const serving = this.#serving.get(to);
    if (serving?.snapshot === snapshot) {
      serving.reads.delete(position);
      serving.bytes = Math.max(serving.bytes, position + (bytes?.length ?? 0));
    }
    if (bytes === undefined) return gone(to, snapshot, position);
    return {
      to,
      message: { type: "snapshot-chunk", snapshot, position, bytes, crc: crc32(bytes) },
    };
  }

  /**
   * S5. Called when a peer or this node could not read the snapshot. Only verifying its checksum
   * shows whether the local copy is at fault.
   * @returns the check to run, unless one is running or has recently found the snapshot intact.
   */
  doubt(id: string, tick: number): SnapshotWork | undefined {
    const meta = this.#own.get(id);
    const isKnown = tick < (this.#checked.get(id) ?? 0);
    if (meta === undefined || this.#isChecking || isKnown) return undefined;
    this.#isChecking = true;
    return { type: "check", meta };
  }

  /** @returns the snapshot if it is damaged, in which case it is no longer served. */
  onChecked(id: string, isIntact: boolean, tick: number): SnapshotMeta | undefined {
    this.#isChecking = false;
    if (isIntact) {
      this.#checked.set(id, tick + CHECKED_FOR * this.#options.snapshotTicks);
      return undefined;
    }
    const damaged = this.#own.get(id);
    this.#own.delete(id);
    return damaged;
  }

  /** The newest snapshot on this disk that ends before this slot. */
  newestBefore(end: Slot | number): SnapshotMeta | undefined {
    return [...this.#own.values()]
      .filter((meta) => meta.slot < end)
      .reduce<SnapshotMeta | undefined>(
        (best, meta) => (best === undefined || meta.slot > best.slot ? meta : best),
        undefined,
      );
  }

  /**
   * Removes the snapshots that are no longer needed. An older snapshot is kept while the log has
   * the entries after it, provided that it is the second newest or a peer is receiving it (S4).
   * @returns the removed snapshots, whose files must be deleted.
   */
  expire(tick: number, { newest, compactedThrough, isTight }: Retention): readonly SnapshotMeta[] {
    for (const [peer, { at }] of this.#serving) {
      if (tick - at >= this.#options.snapshotTicks) this.#serving.delete(peer);
    }
    const inUse = new Set([...this.#serving.values()].map(({ snapshot }) => snapshot));
    const second = this.newestBefore(newest);
    if (second !== undefined && !(isTight && second.bytes >= LARGE_BYTES)) inUse.add(second.id);
    const old = [...this.#own.values()].filter(
      (meta) => meta.slot < newest && (meta.slot < compactedThrough || !inUse.has(meta.id)),
    );
    for (const { id } of old) {
      this.#own.delete(id);
      this.#checked.delete(id);
    }
    return old;
  }
}

function gone(to: NodeId, snapshot: string, position: number): Outgoing<SnapshotChunkMessage> {
  return { to, message: { type: "snapshot-chunk", snapshot, position, crc: 0 } };
}

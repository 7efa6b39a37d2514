/** Takes a snapshot on request and reads it back, for backups. */
import { OracleError } from "../../../lib/base/errors.ts";
import type { Slot } from "../../../lib/base/ids.ts";
import { SnapshotReader } from "../../../lib/disk/snapshot-format.ts";
import type { PeerTimers } from "../../../lib/platform/timers.ts";
import type { SnapshotMeta } from "../../core/model/snapshot.ts";
import type { LogStorage } from "../../storage/log-storage.ts";
import type { Turn } from "../../turn/turn.ts";
import type { SnapshotStore } from "./snapshot-store.ts";

export interface FreshSnapshot {
  /** The last entry that the snapshot includes. */
  readonly slot: Slot;
  /** The state machine's chunks. Reading fails if newer snapshots have replaced this one. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

export interface SnapshotParts {
  readonly storage: LogStorage;
  readonly timers: PeerTimers;
  readonly turn: Turn;
  readonly store: SnapshotStore;
  readonly isStopping: () => boolean;
}

interface SnapshotLimits {
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Whether to give up if the snapshot lacks a witness, instead of waiting for an election. */
  readonly needsLeader?: boolean;
}

const POLL_MS = 10;
/** Small reads keep the work between two turns of the event loop short. */
const READ_BYTES = 256 * 1024;

/**
 * Only the log captures the state, because a state machine may have just one view open at a time.
 * @throws OracleError TSO_CLOSED, TSO_DEADLINE, TSO_NO_LEADER or TSO_STORAGE
 */
export async function takeSnapshot(
  { storage, timers, turn, store, isStopping }: SnapshotParts,
  { deadlineMs, signal, needsLeader = false }: SnapshotLimits,
): Promise<FreshSnapshot> {
  const through = turn.appliedThrough;
  const { failed } = store.counts;
  const endsAt = timers.now() + deadlineMs;
  turn.wantSnapshot();
  for (;;) {
    signal?.throwIfAborted();
    if (isStopping()) throw new OracleError("TSO_CLOSED", "the node has stopped");
    // A start ignores a snapshot until the disk also records that its slot is decided.
    const meta = turn.replica.state.snapshots.newest;
    if (meta !== undefined && meta.slot >= through) {
      return { slot: meta.slot, chunks: readChunks(storage, meta) };
    }
    if (store.counts.failed > failed) {
      throw new OracleError("TSO_STORAGE", `no snapshot was taken: ${store.problems.join("; ")}`);
    }
    if (needsLeader && turn.isWitnessOutOfReach) {
      throw new OracleError("TSO_NO_LEADER", "no leader can witness the snapshot's last entries");
    }
    if (timers.now() >= endsAt) {
      throw new OracleError("TSO_DEADLINE", `no snapshot was taken within ${deadlineMs} ms`);
    }
    await new Promise<void>((resolve) => timers.after(POLL_MS, resolve));
  }
}

async function* readChunks(storage: LogStorage, meta: SnapshotMeta): AsyncIterable<Uint8Array> {
  const reader = new SnapshotReader();
  for (let at = 0; at < meta.bytes; at += READ_BYTES) {
    if (!storage.snapshots().some(({ id }) => id === meta.id)) {
      throw new OracleError("TSO_STORAGE", "newer snapshots replaced the one being read: retry");
    }
    yield* reader.push(await storage.readSnapshot(meta.id, at, READ_BYTES));
  }
  reader.end();
}

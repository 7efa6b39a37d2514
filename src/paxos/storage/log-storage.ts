/**
 * What a node needs from a storage engine. The node calls one writing method at a time; reads may
 * run at the same time as any other call. If a write fails, the node stops, because it cannot know
 * what is on disk any more.
 */
import type { NodeId, Slot } from "../../base/ids.ts";
import type { Configuration } from "../core/model/configuration.ts";
import type { Recovered } from "../core/model/effects.ts";
import type { Entry } from "../core/model/entry.ts";
import type { Image, PersistBatch } from "../core/model/image.ts";
import type { SnapshotMeta } from "../core/model/snapshot.ts";
import type { Founding } from "../forming/founding.ts";
import type { Lineage } from "./lineage.ts";
import type { NewAddresses } from "./new-addresses.ts";

export type { SnapshotMeta } from "../core/model/snapshot.ts";

/** The durable state of one node: its identity, its log and its snapshots. */
export interface LogStorage {
  readonly engine: StorageEngine;
  /** The node that this disk belongs to. 0 until the cluster that it joins has given it an id. */
  readonly node: NodeId;
  /**
   * Identifies this disk: 128 random bits in hex, drawn when the directory was created. So a node
   * whose directory was lost comes back with another id (rule I1).
   */
  readonly storageId: string;
  /**
   * How many processes have opened this disk, this one included; durable once the storage is open.
   */
  readonly boot: number;
  /** The cluster that this disk belongs to, or is pledged to (rule I7). */
  readonly founding: Founding;
  /** The newest decided configuration on this disk. Absent while it belongs to no cluster. */
  readonly configuration?: Configuration | undefined;
  /** Addresses that replace those of `configuration`: see `new-addresses.ts`. */
  readonly newAddresses?: NewAddresses | undefined;
  /** Without it, a node that a recovered cluster has stopped can be started again (rule M10). */
  readonly lineage?: Lineage | undefined;
  /**
   * What was repaired when the storage was opened, and which other processes its lock may not keep
   * out, in sentences. No acknowledged write was lost.
   */
  readonly repairs: readonly string[];

  /**
   * What a replica starts from, on a disk that belongs to a cluster. Call it only once: it releases
   * the entries that were read when the storage was opened.
   */
  recovered(): Recovered;
  /**
   * Records a pledge, or the cluster that this disk belongs to. Durable when it returns. A pledge
   * is never exchanged for another, and a disk never leaves its cluster.
   * @param node the id that a running cluster has given to this disk, which joins it (rule M8)
   * @throws OracleError TSO_STORAGE. The write may be durable or not.
   */
  found(founding: Founding, node?: NodeId): Promise<void>;
  /**
   * Writes the batch's operations and its image: all of it or nothing, and durable when it returns.
   * Entries up to and including `image.compactedThrough` may be deleted, now or later.
   * @throws OracleError TSO_STORAGE. The batch may be durable or not.
   */
  write(batch: PersistBatch): Promise<void>;
  /**
   * Reads consecutive entries.
   * @returns as many entries as fit into `maxBytes`, but at least one if there is one. Empty if the
   * first one was compacted.
   * @throws OracleError TSO_STORAGE if an entry is unreadable. The disk is not changed.
   */
  read(range: EntryRange): Promise<readonly Entry[]>;

  /** Free space for the log in bytes, roughly; `Infinity` if nothing limits it. */
  freeBytes(): Promise<number>;
  /** Space that a single write may take at once, however small it is, in bytes. */
  readonly reserveBytes: number;

  /** The usable snapshots, oldest first. */
  snapshots(): readonly SnapshotMeta[];
  /**
   * Begins a new snapshot. It exists once `finish` has returned. An unfinished one with the same id
   * is deleted first.
   * @param id 32 hex digits.
   * @throws OracleError TSO_STORAGE, or TSO_INVALID_ARGUMENT if there is a snapshot with this id.
   */
  stageSnapshot(id: string): Promise<SnapshotSink>;
  /**
   * Reads at most `length` bytes from `position` on; none at the end.
   * @param into a buffer of at least this length, which may be used for the result.
   * @throws OracleError TSO_STORAGE, or TSO_INVALID_ARGUMENT if there is no such snapshot.
   */
  readSnapshot(
    id: string,
    position: number,
    length: number,
    into?: Uint8Array,
  ): Promise<Uint8Array>;
  /** Deletes a snapshot, if it exists. */
  dropSnapshot(id: string): Promise<void>;

  /** Releases the directory. Safe to call twice. The caller waits for its last write first. */
  close(): Promise<void>;
}

/** The log of a stopped node, which cannot be started while this is used. */
export interface StoppedLog
  extends Pick<LogStorage, "engine" | "node" | "storageId" | "boot" | "founding"> {
  readonly image: Image | undefined;
  /** Those whose bytes are all right, oldest first. */
  readonly snapshots: readonly SnapshotMeta[];
  /** Why the other snapshots cannot be used, in sentences. */
  readonly unusable: readonly string[];
  readonly read: LogStorage["read"];
  readonly readSnapshot: LogStorage["readSnapshot"];
}

/** The name of an engine, as its data directory records it. */
export type StorageEngine = "wal" | "rocksdb" | "memory";

/** The entries after slot `after`, up to and including slot `through`. */
export interface EntryRange {
  readonly after: Slot;
  readonly through: Slot;
  /** A limit for the size of their records; the first entry may exceed it. */
  readonly maxBytes: number;
}

/** Describes a snapshot that this node takes. The storage adds its id, size and checksum. */
export type NewSnapshot = Omit<SnapshotMeta, "id" | "bytes" | "sha256">;

/** Takes the bytes of one new snapshot. */
export interface SnapshotSink {
  /** Appends bytes. One call at a time. */
  write(chunk: Uint8Array): Promise<void>;
  /**
   * Makes the snapshot durable, and adds it to `LogStorage.snapshots()`.
   * @param about for a snapshot from a peer, with the size and checksum that it must have.
   * @throws OracleError TSO_WRONG_FORMAT if size or checksum do not match, and the bytes are
   * deleted; TSO_STORAGE if the disk fails.
   */
  finish(about: SnapshotMeta | NewSnapshot): Promise<SnapshotMeta>;
  /** Deletes what was written. Safe to call twice; does nothing after `finish`. */
  discard(): Promise<void>;
}

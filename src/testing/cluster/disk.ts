/**
 * The disk of a simulated node. It accepts one batch at a time and makes it durable atomically. Its
 * state is what would survive a power cut. It checks every batch against the stored log, so that an
 * invalid write fails immediately instead of at the next start.
 */
import { type NodeId, type Slot, slot } from "../../lib/base/ids.ts";
import { createPrng, type Prng } from "../../lib/base/prng.ts";
import type { Configuration } from "../../paxos/core/model/configuration.ts";
import type { DiskRoom, OriginRun, Recovered } from "../../paxos/core/model/effects.ts";
import { continues, type Entry } from "../../paxos/core/model/entry.ts";
import type { Image, PersistBatch } from "../../paxos/core/model/image.ts";
import type { LogPoint, SnapshotMeta } from "../../paxos/core/model/snapshot.ts";
import type { Genesis } from "../../paxos/forming/genesis.ts";
import { drawBetween } from "./network.ts";
import { type ObservedDisk, Violation } from "./observed.ts";

/** Times are microseconds of virtual time. */
export interface DiskSettings {
  readonly writeUs: readonly [least: number, most: number];
  readonly readUs: readonly [least: number, most: number];
  /** Chance that a write takes up to `tailUs` longer. */
  readonly tail: number;
  readonly tailUs: number;
  /** Chance that a write that is in flight at a power cut is completed. */
  readonly durableAtCut: number;
}

interface StoredSnapshot {
  readonly meta: SnapshotMeta;
  /** Undefined if it cannot be read. */
  readonly bytes: Uint8Array | undefined;
  /** Whether a fault has damaged it. */
  readonly isRotten: boolean;
}

export class SimulatedDisk implements ObservedDisk {
  readonly storageId: string;
  readonly #settings: DiskSettings;
  readonly #prng: Prng;
  #image: Image;
  #entries: Entry[];
  readonly #snapshots = new Map<string, StoredSnapshot>();
  #boot = 0;
  #writing: PersistBatch | undefined;
  /** A write that begins before this time ends after it. */
  stalledUntil = 0;
  /** The free space that the disk reports. */
  room: DiskRoom = "enough";
  /** Whether the write in flight fails, or the next one if there is none. */
  failing = false;
  /** Whether a fault has deleted its snapshots, and no new one covers the compacted log yet. */
  #lostSnapshots = false;
  /** Whether the latest start needed a snapshot, and could use none. */
  #startedWithoutSnapshot = false;
  /** The IDs of the snapshots that were on the disk at such a start. */
  #unusableAtStart = new Set<string>();
  /** For a joining node, the configuration that a peer reported when it joined (rule M8). */
  introduction: Configuration | undefined;
  /** Whether the disk is healed, so that no write takes longer than `writeUs`. */
  clean = false;

  constructor(storageId: string, genesis: Genesis, settings: DiskSettings, prng: Prng) {
    this.storageId = storageId;
    this.#settings = settings;
    this.#prng = prng;
    this.#image = genesis.image;
    this.#entries = [...genesis.entries];
  }

  get image(): Image {
    return this.#image;
  }

  get boot(): number {
    return this.#boot;
  }

  entry(at: Slot): Entry | undefined {
    return this.#entries[at - this.#compactedThrough - 1];
  }

  /** All finished snapshots, including damaged ones. */
  get snapshots(): readonly SnapshotMeta[] {
    return [...this.#snapshots.values()].map(({ meta }) => meta);
  }

  /** The newest snapshot with which a process could start. */
  get snapshot(): SnapshotMeta | undefined {
    return this.#fitting.find(({ isRotten }) => !isRotten)?.meta;
  }

  /** The snapshots that match the log, newest first, including unreadable ones. */
  get #fitting(): readonly StoredSnapshot[] {
    const { compactedThrough, decidedThrough } = this.#image;
    return [...this.#snapshots.values()]
      .filter(({ meta }) => meta.slot >= compactedThrough && meta.slot <= decidedThrough)
      .toSorted((a, b) => b.meta.slot - a.meta.slot);
  }

  addSnapshot(meta: SnapshotMeta, bytes: Uint8Array): void {
    this.#snapshots.set(meta.id, { meta, bytes, isRotten: false });
  }

  /**
   * Damages the newest snapshot: one bit of it flips, or it cannot be read at all (EIO).
   * @returns false if there is none, or it is damaged already
   */
  rotSnapshot(how: "flip" | "unreadable"): boolean {
    const [newest] = this.#fitting;
    if (newest === undefined || newest.isRotten) return false;
    const { meta } = newest;
    const bytes = how === "flip" && newest.bytes ? new Uint8Array(newest.bytes) : undefined;
    const middle = meta.bytes >> 1;
    if (bytes !== undefined) bytes[middle] = (bytes[middle] ?? 0) ^ 1;
    this.#snapshots.set(meta.id, { meta, bytes, isRotten: true });
    return true;
  }

  /** Whether the newest snapshot is damaged. A running process may not have noticed yet. */
  get hasRot(): boolean {
    return this.#fitting[0]?.isRotten === true;
  }

  snapshotBytes(id: string): Uint8Array | undefined {
    return this.#snapshots.get(id)?.bytes;
  }

  dropSnapshot(id: string): void {
    this.#snapshots.delete(id);
    this.#checkSnapshot();
  }

  /**
   * S3. Deletes this disk's copy of a snapshot that a peer is about to send. That copy may be the
   * only one that covers the log, provided that the process could not start from it.
   */
  beginReceiving(id: string): void {
    if (!this.#snapshots.has(id)) return;
    if (this.#unusableAtStart.delete(id)) this.#lostSnapshots = true;
    this.dropSnapshot(id);
  }

  /**
   * S3. Deletes a received snapshot that cannot be loaded. It may be the only one that covers the
   * log, provided that a fault has damaged it and the process started without a snapshot.
   */
  dropUnloadable(id: string): void {
    if (this.#startedWithoutSnapshot && this.#snapshots.get(id)?.isRotten === true) {
      this.#lostSnapshots = true;
    }
    this.dropSnapshot(id);
  }

  /** Deletes all snapshots, as damage to their files would. */
  loseSnapshots(): void {
    this.#snapshots.clear();
    this.#lostSnapshots = true;
  }

  /** Whether no snapshot covers the compacted entries, in which case no process can start. */
  get lacksSnapshot(): boolean {
    return this.#compactedThrough > 0 && this.snapshot === undefined;
  }

  get #compactedThrough(): number {
    return this.#image.compactedThrough;
  }

  /** Copies the disk as it is now. The copy has the same storage id. */
  copy(): SimulatedDisk {
    const copied = new SimulatedDisk(
      this.storageId,
      { image: this.#image, entries: this.#entries },
      this.#settings,
      createPrng(this.#prng.below(2 ** 32)),
    );
    copied.#boot = this.#boot;
    copied.#lostSnapshots = this.#lostSnapshots;
    for (const [id, snapshot] of this.#snapshots) copied.#snapshots.set(id, snapshot);
    return copied;
  }

  /**
   * Raises the boot count to at least `boot`. Peers would refuse a process with a lower count
   * before they check anything else (rule I2).
   */
  countBootsFrom(boot: number): void {
    this.#boot = Math.max(this.#boot, boot);
  }

  /** Begins a write. @returns the time at which it ends */
  begin(batch: PersistBatch, now: number): number {
    if (this.#writing !== undefined) {
      throw new Violation("disk", "one write is in flight at a time", {
        writing: this.#writing.seq,
        batch: batch.seq,
      });
    }
    this.#writing = batch;
    const { writeUs, tail, tailUs } = this.#settings;
    const usual = drawBetween(this.#prng, writeUs);
    const late = !this.clean && tail > 0 && this.#prng.chance(tail) ? this.#prng.below(tailUs) : 0;
    return Math.max(now, this.stalledUntil) + usual + late;
  }

  /**
   * Completes the write in flight.
   * @returns false if the write failed, although it may still be durable
   */
  end(): boolean {
    const failed = this.failing;
    this.failing = false;
    this.#finish(!failed || this.#prng.chance(0.5));
    return !failed;
  }

  /**
   * Interrupts the write in flight with a power cut.
   * @returns whether there was a write and it became durable
   */
  cutPower(): boolean {
    if (this.#writing === undefined) return false;
    const durable = this.#prng.chance(this.#settings.durableAtCut);
    this.#finish(durable);
    return durable;
  }

  readDelay(): number {
    return drawBetween(this.#prng, this.#settings.readUs);
  }

  /**
   * Reads entries after slot `after`, up to `maxBytes` but at least one. Returns none if the first
   * of them was compacted.
   */
  read(after: number, through: number, maxBytes: number): readonly Entry[] {
    if (after < this.#compactedThrough) return [];
    let bytes = 0;
    let end = after;
    while (end < through) {
      const entry = this.#entries[end - this.#compactedThrough];
      if (entry === undefined) {
        throw new Violation("disk", "a node reads only entries that it has written", {
          after,
          through,
          last: this.#last,
        });
      }
      bytes += entry.record.length;
      if (bytes > maxBytes && end > after) break;
      end += 1;
    }
    return this.#entries.slice(after - this.#compactedThrough, end - this.#compactedThrough);
  }

  /**
   * The state with which a process on this disk starts. `started` raises the boot count. `copied`
   * does not: the original was counted when it started.
   */
  recover(node: NodeId, how: "started" | "copied" = "started"): Recovered {
    this.#check();
    if (how === "started") this.#boot += 1;
    const runs: OriginRun[] = [];
    for (const { slot: from, origin } of this.#entries) {
      const last = runs.at(-1)?.origin;
      if (last?.round !== origin.round || last.node !== origin.node || last.prio !== origin.prio) {
        runs.push({ from, origin });
      }
    }
    const tail = this.#entries.slice(
      Math.max(0, this.#image.decidedThrough - this.#compactedThrough - 1 - this.#prng.below(3)),
    );
    const { snapshot } = this;
    const olderSnapshot = this.#fitting.find(
      ({ meta }) => snapshot !== undefined && meta.slot < snapshot.slot,
    )?.meta;
    // Like a real node, a process that restores no snapshot deletes none.
    for (const meta of snapshot === undefined ? [] : this.snapshots) {
      if (meta !== snapshot && meta !== olderSnapshot) this.#snapshots.delete(meta.id);
    }
    if (this.lacksSnapshot) this.#lostSnapshots = true; // must be bit rot: `#checkSnapshot` passed
    this.#startedWithoutSnapshot = this.lacksSnapshot;
    this.#unusableAtStart = new Set(this.lacksSnapshot ? this.#snapshots.keys() : []);
    return {
      node,
      storageId: this.storageId,
      boot: this.#boot,
      image: this.#image,
      runs,
      tail,
      snapshot,
      olderSnapshot,
      introduction: this.introduction,
    };
  }

  #finish(durable: boolean): void {
    const batch = this.#writing;
    if (batch === undefined) throw new Violation("disk", "a write ends only after it has begun");
    this.#writing = undefined;
    if (!durable) return;
    for (const op of batch.ops) {
      if (op.type === "append") for (const entry of op.entries) this.#append(entry);
      else if (op.type === "install") this.#install(op.point, op.keepTail);
      else this.#truncate(op.from, op.last);
    }
    this.#compact(batch.image);
    this.#check();
  }

  get #last(): number {
    return this.#compactedThrough + this.#entries.length;
  }

  #append(entry: Entry): void {
    const last = this.#entries.at(-1)?.chain ?? this.#image.compactedChain;
    if (entry.slot !== this.#last + 1) {
      throw new Violation("disk", "entries are written in slot order, without gaps", {
        slot: entry.slot,
        last: this.#last,
      });
    }
    if (!continues(last, entry)) {
      throw new Violation("disk", "an entry's chain continues that of its predecessor", {
        slot: entry.slot,
      });
    }
    this.#entries.push(entry);
  }

  #truncate(from: Slot, last: Slot): void {
    if (last !== this.#last) {
      throw new Violation("disk", "a truncation identifies the last entry of the log", {
        last,
        end: this.#last,
      });
    }
    if (from <= this.#image.decidedThrough) {
      throw new Violation("disk", "a decided entry is never removed", {
        from,
        decidedThrough: this.#image.decidedThrough,
      });
    }
    this.#entries.length = Math.min(this.#entries.length, from - 1 - this.#compactedThrough);
  }

  /**
   * Restarts the log after a snapshot. The batch's image replaces this one when the batch
   * completes.
   */
  #install({ slot: at, origin, chain }: LogPoint, keepTail: boolean): void {
    const kept = this.entry(at);
    if (
      keepTail &&
      (kept?.chain !== chain ||
        kept.origin.round !== origin.round ||
        kept.origin.node !== origin.node)
    ) {
      throw new Violation(
        "disk",
        "a log keeps the entries after a snapshot only if it has the snapshot's last entry",
        {
          at,
          chain,
          there: kept?.chain,
        },
      );
    }
    this.#entries = keepTail ? this.#entries.slice(at - this.#compactedThrough) : [];
    this.#image = {
      ...this.#image,
      compactedThrough: at,
      compactedOrigin: origin,
      compactedChain: chain,
    };
  }

  #compact(image: Image): void {
    const count = image.compactedThrough - this.#compactedThrough;
    if (count < 0 || count > this.#entries.length) {
      throw new Violation("disk", "a log is compacted only through one of its entries", {
        from: this.#compactedThrough,
        through: image.compactedThrough,
        last: this.#last,
      });
    }
    if (count > 0) this.#entries = this.#entries.slice(count);
    this.#image = image;
    this.#checkSnapshot();
  }

  /**
   * S4: a snapshot on this disk covers every compacted entry, so that a process could start now.
   */
  #checkSnapshot(): void {
    // Bit rot does not count, because the process could not have known about it.
    if (this.#compactedThrough === 0 || this.#fitting.length > 0) {
      this.#lostSnapshots = false;
    } else if (!this.#lostSnapshots) {
      throw new Violation(
        "disk",
        "an entry is compacted only if a snapshot on this disk covers it (S4)",
        {
          through: this.#compactedThrough,
        },
      );
    }
  }

  /** Checks that the image describes the log on this disk. */
  #check(): void {
    const image = this.#image;
    const last = this.#entries.at(-1);
    const { origin, chain } = last ?? {
      origin: image.compactedOrigin,
      chain: image.compactedChain,
    };
    const agrees =
      image.last === this.#last &&
      image.lastChain === chain &&
      image.lastOrigin.round === origin.round &&
      image.lastOrigin.node === origin.node &&
      image.lastOrigin.prio === origin.prio;
    if (!agrees) {
      throw new Violation("disk", "an image identifies the last entry of its log", {
        image: image.last,
        log: slot(this.#last),
      });
    }
  }
}

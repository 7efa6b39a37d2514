/**
 * The image is all durable state of a node except the entries. A node has one image in memory,
 * which the rules change, possibly several in flight to the disk, and the durable one, which the
 * disk has acknowledged. Votes are computed only from the durable image (rules W1 and W2).
 */
import { minSlot, type Slot, slot } from "../../../lib/base/ids.ts";
import { InvariantViolation } from "../../../lib/base/invariant.ts";
import { type Ballot, compareBallots } from "./ballot.ts";
import type { Configuration } from "./configuration.ts";
import type { Entry } from "./entry.ts";
import type { LogPoint } from "./snapshot.ts";

/** The protocol state that a node stores with every write: everything except the entries. */
export interface Image {
  /** The highest ballot that this node has promised. */
  readonly promised: Ballot;
  /** The ballot under which this log was last synced or adopted; never above `promised`. */
  readonly accepted: Ballot;
  readonly last: Slot;
  readonly lastOrigin: Ballot;
  readonly lastChain: number;
  /**
   * The log is known to be decided up to and including this slot. Later slots may be decided too.
   */
  readonly decidedThrough: Slot;
  /** The configuration as of `decidedThrough`. */
  readonly configuration: Configuration;
  /** Counts how often entries were removed without a new accepted ballot (rule I3). */
  readonly cut: number;
  /** The log begins after this slot. */
  readonly compactedThrough: Slot;
  readonly compactedOrigin: Ballot;
  readonly compactedChain: number;
}

/** One operation on the log, as part of a `PersistBatch`. */
export type PersistOp =
  | { readonly type: "truncate"; readonly from: Slot; readonly last: Slot }
  | { readonly type: "append"; readonly entries: readonly Entry[] }
  /**
   * The log now begins after `point`, which a snapshot covers. Later entries are kept only with
   * `keepTail`, which means that they continue the entry that `point` describes (rule S2).
   */
  | { readonly type: "install"; readonly point: LogPoint; readonly keepTail: boolean };

/** One atomic write. After a crash, either all of it is on disk or none of it is. */
export interface PersistBatch {
  /** The sequence number of the batch, starting at 1 in each process. */
  readonly seq: number;
  /** The image after `ops`. */
  readonly image: Image;
  readonly ops: readonly PersistOp[];
}

/** Merges consecutive batches into one. */
export function mergeBatches(batches: readonly PersistBatch[]): PersistBatch | undefined {
  const newest = batches.at(-1);
  if (newest === undefined || batches.length === 1) return newest;
  return { seq: newest.seq, image: newest.image, ops: batches.flatMap(({ ops }) => ops) };
}

interface InFlight {
  readonly seq: number;
  readonly image: Image;
  readonly sinceTick: number;
  /** The size of the records, in bytes. */
  readonly bytes: number;
  /** The last slot that none of the batch's operations removes. */
  readonly keeps: Slot;
}

/** The contents of a queue, for a checkpoint. */
export interface ImageQueueContents {
  readonly durable: Image;
  readonly inFlight: readonly InFlight[];
  readonly seq: number;
  readonly answeredAt: number;
}

/**
 * The images in flight to the disk, in order, and the durable one, which only `acknowledge`
 * replaces.
 */
export class ImageQueue {
  #durable: Image;
  #inFlight: InFlight[] = [];
  #bytes = 0;
  #seq = 0;
  /** The tick of the disk's last acknowledgement. */
  #answeredAt = 0;

  constructor(durable: Image) {
    this.#durable = durable;
  }

  static of({ durable, inFlight, seq, answeredAt }: ImageQueueContents): ImageQueue {
    const queue = new ImageQueue(durable);
    queue.#inFlight = [...inFlight];
    queue.#bytes = inFlight.reduce((sum, { bytes }) => sum + bytes, 0);
    queue.#seq = seq;
    queue.#answeredAt = answeredAt;
    return queue;
  }

  get contents(): ImageQueueContents {
    return {
      durable: this.#durable,
      inFlight: [...this.#inFlight],
      seq: this.#seq,
      answeredAt: this.#answeredAt,
    };
  }

  get durable(): Image {
    return this.#durable;
  }

  /** Whether a write is in flight. */
  get inFlight(): boolean {
    return this.#inFlight.length > 0;
  }

  /** The size of the records in flight to the disk, in bytes. */
  get bytesInFlight(): number {
    return this.#bytes;
  }

  /** The tick at which the oldest unacknowledged image was handed to the disk. */
  get oldestSinceTick(): number | undefined {
    return this.#inFlight[0]?.sinceTick;
  }

  /**
   * The tick since which the disk has acknowledged nothing despite pending writes. The age of the
   * oldest batch would be misleading: batches queue behind each other, so under load every batch is
   * old even though the disk is making progress.
   */
  get silentSinceTick(): number | undefined {
    const oldest = this.oldestSinceTick;
    return oldest === undefined ? undefined : Math.max(oldest, this.#answeredAt);
  }

  /**
   * The last slot up to which disk and memory hold the same log. It can be below `durable.last`:
   * the disk may still have entries that a write in flight replaces.
   */
  get storedThrough(): Slot {
    let through = this.#durable.last;
    for (const { keeps } of this.#inFlight) through = minSlot(through, keeps);
    return through;
  }

  /**
   * Adds the image of a new batch.
   *
   * @returns the batch's `seq`.
   */
  handOut(
    image: Image,
    ops: readonly PersistOp[],
    { tick, bytes }: { readonly tick: number; readonly bytes: number },
  ): number {
    assertFollows(this.#inFlight.at(-1)?.image ?? this.#durable, image);
    this.#seq += 1;
    let keeps = image.last;
    for (const op of ops) keeps = minSlot(keeps, keptBy(op));
    this.#inFlight.push({ seq: this.#seq, image, sinceTick: tick, bytes, keeps });
    this.#bytes += bytes;
    return this.#seq;
  }

  /** Records that the disk has all batches up to and including `seq`. */
  acknowledge(seq: number, tick: number): void {
    const index = this.#inFlight.findIndex((entry) => entry.seq === seq);
    const entry = this.#inFlight[index];
    if (entry === undefined) {
      throw new InvariantViolation("a completed write is one that is in flight", {
        seq,
        inFlight: this.#inFlight.map((i) => i.seq),
      });
    }
    this.#durable = entry.image;
    this.#answeredAt = tick;
    for (const done of this.#inFlight.splice(0, index + 1)) this.#bytes -= done.bytes;
  }
}

/** The last slot that `op` does not remove. */
export function keptBy(op: PersistOp): Slot {
  if (op.type === "truncate") return slot(op.from - 1);
  return op.type === "install" && !op.keepTail ? op.point.slot : slot(Number.MAX_SAFE_INTEGER);
}

/** INV-5. Checks the fields that never go down. */
function assertFollows(before: Image, after: Image): void {
  if (compareBallots(after.promised, before.promised) < 0) {
    throw new InvariantViolation("a promise never goes down", {
      before: before.promised,
      after: after.promised,
    });
  }
  if (compareBallots(after.accepted, before.accepted) < 0) {
    throw new InvariantViolation("the accepted ballot never goes down", {
      before: before.accepted,
      after: after.accepted,
    });
  }
  if (compareBallots(after.accepted, after.promised) > 0) {
    throw new InvariantViolation("nothing is accepted above the promise", {
      accepted: after.accepted,
      promised: after.promised,
    });
  }
  if (after.decidedThrough < before.decidedThrough) {
    throw new InvariantViolation("decidedThrough never goes down", {
      before: before.decidedThrough,
      after: after.decidedThrough,
    });
  }
  if (
    after.compactedThrough < before.compactedThrough ||
    after.compactedThrough > after.decidedThrough
  ) {
    throw new InvariantViolation("only decided entries are compacted, and they stay compacted", {
      before: before.compactedThrough,
      after: after.compactedThrough,
    });
  }
  if (after.last < after.decidedThrough) {
    throw new InvariantViolation("decided entries are in the log", {
      last: after.last,
      decidedThrough: after.decidedThrough,
    });
  }
  if (
    after.last < before.last &&
    after.cut <= before.cut &&
    compareBallots(after.accepted, before.accepted) <= 0
  ) {
    throw new InvariantViolation("a log gets shorter only by a new ballot or a counted cut", {
      before: before.last,
      after: after.last,
    });
  }
}

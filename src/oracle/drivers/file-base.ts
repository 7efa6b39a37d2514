/**
 * Writes a base, a copy of the entire state, to a new segment while commits continue in the old
 * segments. Changes committed during that time are appended after the base, and the journal then
 * switches to the new segment. Commits wait only for this last step.
 */
import { SnapshotMap } from "../../lib/base/collections/snapshot-map.ts";
import type { Journal } from "../../lib/disk/journal-writer.ts";
import type { Successor } from "../../lib/disk/successor.ts";
import type { CapturedState, OracleChange, OracleTables } from "../rules/state.ts";
import { baseFrameOf, type Image } from "./file-ops.ts";

/** The number of changes per part. Encoding one part is the longest pause of the event loop. */
const PART_CHANGES = 1_000;
/** The maximum number of catch-up rounds before the last step. */
const ROUNDS_MAX = 5;

export interface BaseSurroundings {
  /** Runs `work` while commits are blocked. */
  readonly exclusively: (work: () => Promise<void>) => Promise<void>;
  /** Called if the new base is in use but the earlier segments could not be deleted. */
  readonly onSegmentsKept: (error: unknown) => void;
}

export class BaseWriter {
  readonly #journal: Journal;
  readonly #image: Image;
  readonly #state: CapturedState;
  readonly #later = new LatestChanges();
  #isStopped = false;
  #parts = 0;

  /** Captures the current state. */
  constructor(journal: Journal, image: Image, tables: OracleTables) {
    this.#journal = journal;
    this.#image = image;
    this.#state = tables.captureInOctets();
  }

  /** Must be called for every commit after construction. */
  addCommitted(changes: readonly OracleChange[]): void {
    this.#later.add(changes);
  }

  /** Makes `write` return soon. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Returns the size of the base in bytes, or 0 if the writer was stopped. */
  async write(surroundings: BaseSurroundings): Promise<number> {
    try {
      return await this.#writeTo(await this.#journal.beginSuccessor(), surroundings);
    } finally {
      this.#state.release();
    }
  }

  async #writeTo(
    successor: Successor,
    { exclusively, onSegmentsKept }: BaseSurroundings,
  ): Promise<number> {
    let isInUse = false;
    try {
      await this.#append(successor, this.#state);
      for (let round = 0; round < ROUNDS_MAX && this.#later.size > PART_CHANGES; round++) {
        await this.#append(successor, this.#later.take());
      }
      let removed: Promise<void> | undefined;
      await exclusively(async () => {
        if (this.#isStopped) return;
        await this.#journal.replaceBy(successor, this.#frameOf(this.#later.take(), true));
        isInUse = true;
        removed = this.#journal.removeOldSegments({ gradually: true }).catch(onSegmentsKept);
      });
      await removed;
      return isInUse ? successor.written : 0;
    } finally {
      if (!isInUse) await successor.discard();
    }
  }

  /** Also preallocates space, or the next commit would have to create another segment. */
  async #append(successor: Successor, changes: Iterable<OracleChange>): Promise<void> {
    let part: OracleChange[] = [];
    for (const change of changes) {
      part.push(change);
      if (part.length < PART_CHANGES) continue;
      if (this.#isStopped) return;
      await successor.append(this.#frameOf(part, false));
      part = [];
    }
    if (part.length > 0) await successor.append(this.#frameOf(part, false));
    if (!this.#isStopped) await successor.addRoom(this.#journal.segmentBytes);
  }

  #frameOf(changes: readonly OracleChange[], last: boolean) {
    return baseFrameOf(this.#image, { part: this.#parts++, last, changes });
  }
}

/**
 * The latest change to each sequence, lease and scalar value. Its size is bounded by the size of
 * the state, however long the base takes to write. Claims need no deduplication, because a claim
 * changes at most once per hour.
 */
class LatestChanges {
  /**
   * A `SnapshotMap`, because it may become large and resizing a large `Map` would stall commits.
   */
  #changes = new SnapshotMap<string, OracleChange>();
  #claims: OracleChange[] = [];

  get size(): number {
    return this.#changes.size + this.#claims.length;
  }

  add(changes: readonly OracleChange[]): void {
    for (const change of changes) {
      if (change.type === "claim" || change.type === "claim-dropped") {
        this.#claims.push(change);
        continue;
      }
      const name = nameOf(change);
      this.#changes.delete(name); // keeps the map ordered by latest change
      this.#changes.set(name, change);
    }
  }

  take(): readonly OracleChange[] {
    const changes = [...this.#changes.values(), ...this.#claims];
    this.#changes = new SnapshotMap();
    this.#claims = [];
    return changes;
  }
}

function nameOf(change: OracleChange): string {
  if (change.type === "sequence") return `sequence ${change.key}`;
  if (change.type === "lease") return `lease ${change.lease.id}`;
  if (change.type === "lease-dropped") return `lease ${change.id}`;
  if (change.type === "session-answer") return `answer ${change.id} ${change.serial}`;
  if (change.type === "session" || change.type === "session-dropped") return `session ${change.id}`;
  return change.type;
}

/**
 * An in-memory index of the positions of entries on disk. It has one item for each run of adjacent
 * records, so it stays small even for a long log.
 */
import { type Slot, slot } from "../../lib/base/ids.ts";
import { invariant } from "../../lib/base/invariant.ts";
import type { FrameAddress } from "../../lib/disk/frame.ts";
import type { Entry } from "../core/model/entry.ts";
import type { PersistOp } from "../core/model/image.ts";
import type { OpAddress } from "./log-ops.ts";

/** Records of consecutive slots that are adjacent on disk. */
export interface Extent {
  readonly first: Slot;
  readonly last: Slot;
  readonly segment: number;
  /** The offset of the first record in the segment file. */
  readonly at: number;
  /** The total length of the records. */
  readonly bytes: number;
}

/**
 * Longer runs are split into several extents, so that reading one entry does not read megabytes of
 * other entries.
 */
const EXTENT_BYTES = 64 * 1024;

export class Extents {
  /** In slot order. Extents before `#head` are compacted. */
  #list: Extent[] = [];
  #head = 0;

  /** The oldest segment that holds an entry of the log. */
  get oldestSegment(): number | undefined {
    return this.#list[this.#head]?.segment;
  }

  /**
   * Records where the operations of a frame were written. An append of slots that are already in
   * the index replaces them.
   */
  add(ops: readonly PersistOp[], addresses: readonly OpAddress[]): void {
    for (const [index, op] of ops.entries()) {
      const address = addresses[index];
      invariant(address !== undefined, "every operation has an address");
      if (op.type === "install") {
        if (op.keepTail) this.compactThrough(op.point.slot);
        else this.#clear();
        continue;
      }
      const from = op.type === "truncate" ? op.from : op.entries[0]?.slot;
      if (from !== undefined) this.#truncateFrom(from);
      if (op.type === "append") this.#append(op.entries, address);
    }
  }

  /**
   * Records that the newest frame has been rewritten at `to`. Its operations cannot be added again:
   * one of them may have removed the entries that an earlier one continues.
   */
  moveNewestFrame(from: FrameAddress, to: FrameAddress): void {
    this.#list = this.#list.map((extent) =>
      extent.segment === from.segment && extent.at >= from.opsAt
        ? { ...extent, segment: to.segment, at: extent.at - from.opsAt + to.opsAt }
        : extent,
    );
  }

  #append(entries: readonly Entry[], { segment, recordsAt }: OpAddress): void {
    let at = recordsAt;
    let first = 0;
    let bytes = 0;
    for (const [index, entry] of entries.entries()) {
      bytes += entry.record.length;
      if (bytes < EXTENT_BYTES && index < entries.length - 1) continue;
      this.#push({
        first: slot(entry.slot - (index - first)),
        last: entry.slot,
        segment,
        at,
        bytes,
      });
      at += bytes;
      bytes = 0;
      first = index + 1;
    }
  }

  #clear(): void {
    this.#list = [];
    this.#head = 0;
  }

  #truncateFrom(from: Slot): void {
    for (
      let newest = this.#newest;
      newest !== undefined && newest.last >= from;
      newest = this.#newest
    ) {
      this.#list.pop();
      // `bytes` still includes the truncated records, but readers stop at `last`.
      if (newest.first < from) this.#list.push({ ...newest, last: slot(from - 1) });
    }
  }

  /** Removes extents that end at or before `through`. */
  compactThrough(through: Slot): void {
    while ((this.#list[this.#head]?.last ?? Number.POSITIVE_INFINITY) <= through) this.#head += 1;
    if (this.#head * 2 <= this.#list.length) return;
    this.#list = this.#list.slice(this.#head);
    this.#head = 0;
  }

  /** The extent that holds the entry of slot `at`. */
  find(at: Slot): Extent | undefined {
    let low = this.#head;
    let high = this.#list.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const extent = this.#list[middle];
      if (extent === undefined || extent.last >= at) high = middle;
      else low = middle + 1;
    }
    const found = this.#list[low];
    return found !== undefined && found.first <= at ? found : undefined;
  }

  #push(extent: Extent): void {
    const newest = this.#newest;
    invariant(
      newest === undefined || extent.first === newest.last + 1,
      "the index of the log has no gap",
      { newest, first: extent.first },
    );
    this.#list.push(extent);
  }

  get #newest(): Extent | undefined {
    return this.#list.length > this.#head ? this.#list.at(-1) : undefined;
  }
}

/**
 * Rebuilds a log from the frames of its journal: finds where every entry is, and checks that
 * entries and images are consistent. An inconsistency is damage, or a bug of the process that wrote
 * it; either way this node must not vote with the log.
 */
import { OracleError } from "../../base/errors.ts";
import { type Slot, slot } from "../../base/ids.ts";
import type { FrameAddress } from "../../disk/frame.ts";
import { BALLOT_ZERO, type Ballot, compareBallots, sameBallot } from "../core/model/ballot.ts";
import { configurationCodec } from "../core/model/configuration.ts";
import type { OriginRun } from "../core/model/effects.ts";
import { continues, decodeEntry, type Entry } from "../core/model/entry.ts";
import type { Image } from "../core/model/image.ts";
import type { LogPoint } from "../core/model/snapshot.ts";
import { Extents } from "./extents.ts";
import { addressesOf, decodeOp } from "./log-ops.ts";

/** The last entry of the log. */
interface End {
  readonly slot: Slot;
  readonly origin: Ballot;
  readonly chain: number;
}

export class LogReplay {
  readonly extents = new Extents();
  image: Image | undefined;
  entriesRead = 0;
  /** Whether the journal still has its first frame. */
  #isComplete = false;
  #runs: OriginRun[] = [];
  /** The entries from `decidedThrough` on. */
  #tail: Entry[] = [];
  /** Absent until the first frame is read, or the log begins. */
  #end: End | undefined;
  /** The last two configuration entries. */
  #configurations: Entry[] = [];

  /** To be called before the first frame that the journal ever had. */
  begin(): void {
    this.#isComplete = true;
    this.#end = { slot: slot(0), origin: BALLOT_ZERO, chain: 0 };
  }

  /**
   * @throws OracleError TSO_STORAGE, naming the inconsistent entries; TSO_WRONG_FORMAT for an
   * operation that cannot be decoded.
   */
  frame(image: Image, ops: readonly Uint8Array[], address: FrameAddress): void {
    const decoded = ops.map(decodeOp);
    for (const op of decoded) {
      if (op.type === "truncate") this.#truncate(op.from, op.last);
      else if (op.type === "install") this.#install(op.point, op.keepTail);
      else for (const entry of op.entries) this.#append(entry);
    }
    this.extents.add(decoded, addressesOf(ops, address));
    if (this.#end === undefined)
      this.#end = { slot: image.last, origin: image.lastOrigin, chain: image.lastChain };
    this.#check(image, this.#end);
    this.image = image;
    this.extents.compactThrough(image.compactedThrough);
    const firstKept = this.#tail.findIndex((entry) => entry.slot >= image.decidedThrough);
    this.#tail.splice(0, firstKept < 0 ? this.#tail.length : firstKept);
  }

  /** To be called when the newest frame was written again, at this address. */
  move(ops: readonly Uint8Array[], address: FrameAddress): void {
    this.extents.add(ops.map(decodeOp), addressesOf(ops, address));
    if (this.image !== undefined) this.extents.compactThrough(this.image.compactedThrough);
  }

  /**
   * Checks that no entry of the newest image's log is missing.
   * @throws OracleError TSO_STORAGE
   */
  finish(image: Image): { readonly runs: readonly OriginRun[]; readonly tail: readonly Entry[] } {
    const first = slot(image.compactedThrough + 1);
    if (image.last >= first && this.extents.find(first) === undefined)
      throw inconsistent(`entry ${first}, the first after the compacted ones, is missing`);
    const begins = this.#tail[0]?.slot ?? image.last + 1;
    if (begins > Math.max(image.decidedThrough, first))
      throw inconsistent(`entry ${image.decidedThrough}, which is decided, is missing`);
    const run = this.#runs.findLastIndex(({ from }) => from <= first);
    return { runs: this.#runs.slice(Math.max(0, run)), tail: this.#tail.map(ownedEntry) };
  }

  #append(entry: Entry): void {
    const end = this.#end;
    if (end !== undefined) {
      if (entry.slot !== end.slot + 1)
        throw inconsistent(`entry ${entry.slot} follows entry ${end.slot}`);
      if (!continues(end.chain, entry))
        throw inconsistent(
          `entry ${entry.slot} does not continue the chain of the entry before it`,
        );
      if (compareBallots(entry.origin, end.origin) < 0)
        throw inconsistent(`entry ${entry.slot} has an older origin than the entry before it`);
    }
    if (!sameBallot(this.#runs.at(-1)?.origin, entry.origin))
      this.#runs.push({ from: entry.slot, origin: entry.origin });
    if (entry.kind === "config") this.#configurations = [...this.#configurations.slice(-1), entry];
    this.#end = entry;
    this.#tail.push(entry);
    this.entriesRead += 1;
  }

  #truncate(from: Slot, last: Slot): void {
    if (this.#end !== undefined && this.#end.slot !== last)
      throw inconsistent(
        `entry ${last} is truncated as the last one, but the log ends at entry ${this.#end.slot}`,
      );
    if (this.image !== undefined && from <= this.image.decidedThrough)
      throw inconsistent(`entry ${from} is decided, but is truncated`);
    while ((this.#tail.at(-1)?.slot ?? 0) >= from) this.#tail.pop();
    while ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();
    this.#configurations = this.#configurations.filter((entry) => entry.slot < from);
    // The tail still has the entry at `decidedThrough`, unless its segment was deleted.
    this.#end = this.#tail.at(-1);
  }

  /**
   * S2. The log begins after a snapshot. Later entries stay only if they follow the very entry that
   * the snapshot ends with.
   */
  #install(point: LogPoint, keepTail: boolean): void {
    if (this.image !== undefined && point.slot <= this.image.decidedThrough)
      throw inconsistent(`a snapshot that ends at entry ${point.slot} replaces decided entries`);
    if (keepTail) {
      const kept = this.#tail.find((entry) => entry.slot === point.slot);
      // Its segment may be deleted by now.
      const wasDeleted =
        !this.#isComplete && (this.#tail[0]?.slot ?? Number.POSITIVE_INFINITY) > point.slot;
      if (
        kept === undefined
          ? !wasDeleted
          : kept.chain !== point.chain || !sameBallot(kept.origin, point.origin)
      )
        throw inconsistent(
          `a snapshot keeps the entries after ${point.slot}, but ends with another entry ${point.slot} than the log`,
        );
      this.#configurations = this.#configurations.filter((entry) => entry.slot > point.slot);
      return;
    }
    this.#tail = [];
    this.#runs = [];
    this.#configurations = [];
    this.#end = point;
  }

  /** Checks that an image describes the entries that were read. */
  #check(image: Image, end: End): void {
    if (end.slot !== image.last)
      throw inconsistent(`the log ends at entry ${end.slot}, and the image says ${image.last}`);
    if (!sameBallot(end.origin, image.lastOrigin))
      throw inconsistent(`entry ${end.slot} has another origin than the image says`);
    if (end.chain !== image.lastChain)
      throw inconsistent(`entry ${end.slot} has another chain than the image says`);
    if (image.decidedThrough > image.last)
      throw inconsistent(
        `entry ${image.decidedThrough} is decided, and the log ends at ${image.last}`,
      );
    const undecided = this.#configurations.find((entry) => entry.slot > image.decidedThrough);
    if (undecided !== undefined && undecided.slot < image.last)
      throw inconsistent(
        `entries follow configuration ${undecided.slot}, which is not decided (W6)`,
      );
    const decided = this.#configurations.findLast((entry) => entry.slot <= image.decidedThrough);
    if (decided === undefined) return;
    const { version } = configurationCodec.decode(decided.payload);
    if (version !== image.configuration.version)
      throw inconsistent(
        `the image has configuration ${image.configuration.version}, and entry ${decided.slot} is configuration ${version}`,
      );
  }
}

/** A copy, so that the entry does not keep the whole segment in memory. */
function ownedEntry(entry: Entry): Entry {
  return decodeEntry(new Uint8Array(entry.record));
}

function inconsistent(what: string): OracleError {
  return new OracleError("TSO_STORAGE", what);
}

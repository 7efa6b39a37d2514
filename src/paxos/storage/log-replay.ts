/**
 * Rebuilds a log from the frames of its journal: locates every entry, and checks that entries and
 * images are consistent. An inconsistency means damage or a bug in the process that wrote the log.
 * In either case, this node must not vote with it.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { type Slot, slot } from "../../lib/base/ids.ts";
import type { FrameAddress } from "../../lib/disk/frame.ts";
import { BALLOT_ZERO, type Ballot, compareBallots, sameBallot } from "../core/model/ballot.ts";
import { configurationCodec } from "../core/model/configuration.ts";
import type { OriginRun } from "../core/model/effects.ts";
import { continues, decodeEntry, type Entry } from "../core/model/entry.ts";
import type { Image } from "../core/model/image.ts";
import type { LogPoint } from "../core/model/snapshot.ts";
import { Extents } from "./extents.ts";
import { findContradiction } from "./image-check.ts";
import { decodeOp, locateOps } from "./log-ops.ts";

/** The last entry of the log. */
interface End {
  readonly slot: Slot;
  readonly origin: Ballot;
  readonly chain: number;
}

/** The fields that tie an entry to the previous one. */
type Link = Pick<Entry, "slot" | "origin" | "chain" | "bodyCrc">;

export class LogReplay {
  readonly extents = new Extents();
  image: Image | undefined;
  entriesRead = 0;
  /** Whether the journal still has its first frame. */
  #isComplete = false;
  #runs: OriginRun[] = [];
  /** The entries from `decidedThrough` on. */
  #tail: Entry[] = [];
  /** Undefined until `begin` is called or the first frame is read. */
  #end: End | undefined;
  /** One for every entry that was read, because any of them may become the first of the log. */
  readonly #links: Link[] = [];
  /** The configuration entries of the log. */
  #configurations: Entry[] = [];

  /** Call this before `frame` if the journal still has its very first frame. */
  begin(): void {
    this.#isComplete = true;
    this.#end = { slot: slot(0), origin: BALLOT_ZERO, chain: 0 };
  }

  /**
   * @throws OracleError TSO_STORAGE if entries are inconsistent; TSO_WRONG_FORMAT if an operation
   * cannot be decoded.
   */
  frame(image: Image, ops: readonly Uint8Array[], address: FrameAddress): void {
    const decoded = ops.map(decodeOp);
    for (const op of decoded) {
      if (op.type === "truncate") this.#truncate(op.from, op.last);
      else if (op.type === "install") this.#install(op.point, op.keepTail);
      else for (const entry of op.entries) this.#append(entry);
    }
    this.extents.add(decoded, locateOps(ops, address));
    if (this.#end === undefined) {
      this.#end = { slot: image.last, origin: image.lastOrigin, chain: image.lastChain };
    }
    this.#check(image, this.#end);
    if (this.image !== undefined) checkWatermarks(this.image, image);
    this.image = image;
    this.extents.compactThrough(image.compactedThrough);
    const firstKept = this.#tail.findIndex((entry) => entry.slot >= image.decidedThrough);
    this.#tail.splice(0, firstKept < 0 ? this.#tail.length : firstKept);
  }

  /**
   * Checks that no entry of the newest image's log is missing.
   * @throws OracleError TSO_STORAGE
   */
  finish(image: Image): { readonly runs: readonly OriginRun[]; readonly tail: readonly Entry[] } {
    const first = slot(image.compactedThrough + 1);
    if (image.last >= first) this.#checkFirstEntry(image, first);
    const begins = this.#tail[0]?.slot ?? image.last + 1;
    if (begins > Math.max(image.decidedThrough, first)) {
      throw inconsistent(`decided entry ${image.decidedThrough} is missing`);
    }
    const run = this.#runs.findLastIndex(({ from }) => from <= first);
    const tail = this.#tail.filter((entry) => entry.slot >= first).map(ownedEntry);
    return { runs: this.#runs.slice(Math.max(0, run)), tail };
  }

  #checkFirstEntry(image: Image, first: Slot): void {
    const link = this.#links.findLast((entry) => entry.slot === first);
    if (link === undefined || this.extents.find(first) === undefined) {
      throw inconsistent(
        `entry ${first}, the first entry after the compacted part of the log, is missing`,
      );
    }
    const { compactedOrigin: origin, compactedChain: chain } = image;
    checkFollows({ slot: image.compactedThrough, origin, chain }, link);
  }

  #append(entry: Entry): void {
    if (this.#end !== undefined) checkFollows(this.#end, entry);
    if (!sameBallot(this.#runs.at(-1)?.origin, entry.origin)) {
      this.#runs.push({ from: entry.slot, origin: entry.origin });
    }
    if (entry.kind === "config") this.#configurations.push(ownedEntry(entry));
    const origin = this.#runs.at(-1)?.origin ?? entry.origin; // shared, to save memory
    this.#links.push({ slot: entry.slot, origin, chain: entry.chain, bodyCrc: entry.bodyCrc });
    this.#end = entry;
    this.#tail.push(entry);
    this.entriesRead += 1;
  }

  #truncate(from: Slot, last: Slot): void {
    if (this.#end !== undefined && this.#end.slot !== last) {
      throw inconsistent(
        `a truncation expects the log to end at entry ${last}, but it ends at entry ${this.#end.slot}`,
      );
    }
    if (this.image !== undefined && from <= this.image.decidedThrough) {
      throw inconsistent(`a truncation removes decided entry ${from}`);
    }
    while ((this.#tail.at(-1)?.slot ?? 0) >= from) this.#tail.pop();
    while ((this.#runs.at(-1)?.from ?? 0) >= from) this.#runs.pop();
    this.#configurations = this.#configurations.filter((entry) => entry.slot < from);
    // The tail still has the entry at `decidedThrough`, unless its segment was deleted.
    this.#end = this.#tail.at(-1);
  }

  /**
   * S2. Restarts the log after a snapshot. Later entries are kept only if the log contains exactly
   * the entry that the snapshot ends with.
   */
  #install(point: LogPoint, keepTail: boolean): void {
    if (this.image !== undefined && point.slot <= this.image.decidedThrough) {
      throw inconsistent(`a snapshot that ends at entry ${point.slot} replaces decided entries`);
    }
    if (keepTail) {
      const kept = this.#tail.find((entry) => entry.slot === point.slot);
      // The segment that held the entry may have been deleted since.
      const wasDeleted =
        !this.#isComplete && (this.#tail[0]?.slot ?? Number.POSITIVE_INFINITY) > point.slot;
      if (
        kept === undefined
          ? !wasDeleted
          : kept.chain !== point.chain || !sameBallot(kept.origin, point.origin)
      ) {
        throw inconsistent(
          `a snapshot keeps the entries after ${point.slot}, but its entry ${point.slot} differs from the log's`,
        );
      }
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
    if (end.slot !== image.last) {
      throw inconsistent(`the log ends at entry ${end.slot}, but the image records ${image.last}`);
    }
    if (!sameBallot(end.origin, image.lastOrigin)) {
      throw inconsistent(`the origin of entry ${end.slot} does not match the image`);
    }
    if (end.chain !== image.lastChain) {
      throw inconsistent(`the checksum chain of entry ${end.slot} does not match the image`);
    }
    const contradiction = findContradiction(image);
    if (contradiction !== undefined) throw inconsistent(contradiction);
    const undecided = this.#configurations.find((entry) => entry.slot > image.decidedThrough);
    if (undecided !== undefined && undecided.slot < image.last) {
      throw inconsistent(
        `entries follow configuration ${undecided.slot}, which is not decided (W6)`,
      );
    }
    const decided = this.#configurations.findLast((entry) => entry.slot <= image.decidedThrough);
    if (decided === undefined) return;
    const { version } = configurationCodec.decode(decided.payload);
    if (version !== image.configuration.version) {
      throw inconsistent(
        `the image has configuration ${image.configuration.version}, but entry ${decided.slot} is configuration ${version}`,
      );
    }
  }
}

/** INV-5. The replay has already discarded the entries below the earlier image's watermarks. */
function checkWatermarks(before: Image, after: Image): void {
  if (after.decidedThrough < before.decidedThrough) {
    throw inconsistent(`entry ${before.decidedThrough} is no longer decided`);
  }
  if (after.compactedThrough < before.compactedThrough) {
    throw inconsistent(`entry ${before.compactedThrough} is no longer compacted`);
  }
}

function checkFollows(end: End, entry: Link): void {
  if (entry.slot !== end.slot + 1) {
    throw inconsistent(`entry ${entry.slot} follows entry ${end.slot}`);
  }
  if (!continues(end.chain, entry)) {
    throw inconsistent(
      `entry ${entry.slot} does not continue the checksum chain of the previous entry`,
    );
  }
  if (compareBallots(entry.origin, end.origin) < 0) {
    throw inconsistent(`entry ${entry.slot} has an older origin than the previous entry`);
  }
}

/** Copies an entry, so that it does not keep the whole segment in memory. */
function ownedEntry(entry: Entry): Entry {
  return decodeEntry(new Uint8Array(entry.record));
}

function inconsistent(what: string): OracleError {
  return new OracleError("TSO_STORAGE", what);
}

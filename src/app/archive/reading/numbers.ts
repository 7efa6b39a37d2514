/** Advances the sequences of a restored backup past every number that its archive knows of. */
import { join } from "node:path";
import { U64_MAX } from "../../../base/encoding/u64.ts";
import { OracleError } from "../../../base/errors.ts";
import { type Disk, isErrno } from "../../../disk/disk.ts";
import { counted } from "../../../format.ts";
import { type CommandItem, itemCodec } from "../../../machine/feed.ts";
import type { OracleTables, SequenceState } from "../../../oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../../../oracle/rules/timestamp.ts";
import type { Unrecorded } from "../../../recovery/plan.ts";
import {
  type Archive,
  type Base,
  listFiles,
  readBaseBackup,
  readBaseOracle,
} from "../files/bases.ts";
import { decodeSegment } from "../files/segments.ts";
import { groupByCluster } from "../planning/histories.ts";
import { listDirectory, refuseArchive } from "./chain.ts";

/**
 * The numbers of one sequence in the archive. The commands took `count` of the numbers in
 * `[first, next)`.
 */
interface Taken {
  first: bigint;
  next: bigint;
  count: bigint;
}

/** The report of a restore. */
export interface Notes {
  readonly lines: string[];
  /** The warnings form a set, because a chain is read more than once. */
  readonly warnings: Set<string>;
}

interface Rest {
  readonly archives: readonly Archive[];
  /** The subdirectories that may have segments. */
  readonly names: readonly string[];
  /** The base that was restored, unless the user has chosen a backup. */
  readonly base: Base | undefined;
}

const KEYS_SHOWN = 10;

/** The numbers and timestamps that a source shows to have been issued. */
export interface Issued {
  readonly sequences: ReadonlyMap<string, SequenceState>;
  /** The physical time of the newest timestamp, in ms. */
  readonly highWater: number;
  /** The files that could not be read, and may have later numbers. */
  readonly damage: readonly string[];
}

/** Returns the highest state of each sequence in some bases of an archive. It holds no rows. */
export async function readIssued(
  archive: Archive,
  bases: readonly Base[],
  { skipsSegments = false }: { readonly skipsSegments?: boolean } = {},
): Promise<Issued> {
  const sequences = new Map<string, SequenceState>();
  const damage: string[] = [];
  let highWater = 0;
  const raise = (key: string, { first, next }: SequenceState): void => {
    const known = sequences.get(key);
    if (next > first && next > (known?.next ?? 0n)) {
      sequences.set(key, { first: known?.first ?? first, next });
    }
  };
  const noteDamage = (error: unknown): undefined => {
    if (!(error instanceof OracleError) && !isErrno(error, "ENOENT")) throw error;
    damage.push(String(error));
  };
  for (const base of bases) {
    const tables = await readBaseOracle(archive, base).catch(noteDamage);
    for (const [key, state] of tables?.sequences() ?? []) raise(key, state);
    highWater = Math.max(highWater, tables?.highWater ?? 0);
    for (const { path } of skipsSegments ? [] : listFiles(archive.root, base).slice(1)) {
      const segment = await archive.disk
        .read(path)
        .then((bytes) => decodeSegment(path, bytes))
        .catch(noteDamage);
      for (const bytes of segment?.records.flatMap(({ items }) => items) ?? []) {
        const item = itemCodec.decode(bytes);
        if (item.type !== "command") continue;
        highWater = Math.max(highWater, physicalMsOf(timestamp(item.timestamp)));
        for (const { key, start, count } of item.numbers) {
          raise(key, { first: start, next: start + BigInt(count) });
        }
      }
    }
  }
  return { sequences, highWater, damage };
}

export class ArchivedNumbers {
  readonly #taken = new Map<string, Taken>();
  /** The numbers that were issued after the restored point, as found by `reserveRest`. */
  readonly unrecorded: Unrecorded[] = [];
  #highWater = 0;

  /** The physical time of the newest timestamp, in ms. */
  get highWater(): number {
    return this.#highWater;
  }

  add(path: string, item: CommandItem): void {
    this.#highWater = Math.max(this.#highWater, physicalMsOf(timestamp(item.timestamp)));
    for (const { key, start, count } of item.numbers) {
      const next = start + BigInt(count);
      if (next > U64_MAX) {
        throw refuseArchive(path, `a sequence reaches ${next}, but the limit is ${U64_MAX}`);
      }
      const taken = this.#taken.get(key) ?? { first: start, next, count: 0n };
      if (start < taken.first) taken.first = start;
      if (next > taken.next) taken.next = next;
      taken.count += BigInt(count);
      this.#taken.set(key, taken);
    }
  }

  /** Continues each sequence after the commands that were added. */
  advanceSequences(tables: OracleTables, { lines, warnings }: Notes): void {
    for (const [key, taken] of this.#taken) {
      const stored = tables.sequence(key);
      // A sequence that had not granted anything may have been given a lower first value since.
      const isNew =
        stored === undefined || (stored.first === stored.next && taken.first < stored.first);
      const { first, next: from } = isNew ? { first: taken.first, next: taken.first } : stored;
      let { next } = taken;
      if (next < from) next = from;
      tables.change({ type: "sequence", key, first, next });
      const missing = next - from - taken.count;
      if (isNew) lines.push(`sequence ${JSON.stringify(key)} begins in the archive, at ${first}`);
      if (missing <= 0n) continue;
      warnings.add(
        `${counted(missing, "number")} of ${JSON.stringify(key)} from ${from} to ${next - 1n} ${missing === 1n ? "is" : "are"} not in the archive. Such numbers were skipped, or went to getSeq or another machine, which may also have later numbers`,
      );
    }
  }

  /**
   * Continues each sequence after the changes that were left out. They count whether or not they
   * continue the chain, and so does the newest intact backup of each cluster, which has the numbers
   * of any gap.
   */
  async reserveRest(tables: OracleTables, rest: Rest, { warnings }: Notes): Promise<void> {
    const noteDamage = (error: unknown): void => {
      if (!(error instanceof OracleError)) throw error;
      warnings.add(`later numbers may be missing from this report: ${error.detail}`);
    };
    const backedUp: [string, SequenceState][] = [];
    for (const archive of rest.archives) {
      const covered = await this.#addBackups(archive, rest.base, backedUp, noteDamage);
      const { disk, root, bases } = archive;
      const listed = bases.flatMap(({ machines }) => machines.map(({ name }) => name));
      for (const name of new Set([...rest.names, ...listed])) {
        for (const { path } of (await listDirectory(disk, join(root, name))).segments) {
          if (!covered.has(path)) await this.#addSegment(disk, path).catch(noteDamage);
        }
      }
    }
    const later = [...this.#taken, ...backedUp];
    const unrecordedFrom = new Map<string, bigint>();
    for (const [key, { first, next }] of later) {
      const stored = tables.sequence(key) ?? { first, next: first };
      if (next <= stored.next) continue;
      if (!unrecordedFrom.has(key)) unrecordedFrom.set(key, stored.next);
      tables.change({ type: "sequence", key, first: stored.first, next });
    }
    for (const [key, from] of unrecordedFrom) {
      const last = (tables.sequence(key)?.next ?? 0n) - 1n;
      this.unrecorded.push({ key, from, through: last });
      warnings.add(
        `the numbers ${from} to ${last} of ${JSON.stringify(key)} were issued later, and now have no record. They will not be issued again`,
      );
    }
  }

  /** Returns the ranges of the numbers that were added, for a message. */
  describe(): string {
    const ranges = [...this.#taken].map(
      ([key, { first, next }]) => `the numbers ${first} to ${next - 1n} of ${JSON.stringify(key)}`,
    );
    const others = ranges.splice(KEYS_SHOWN).length;
    if (others > 0) ranges.push(`numbers of ${counted(others, "other sequence")}`);
    return ranges.join(", ") || "no numbers";
  }

  /**
   * Collects the sequences of each cluster's newest intact backup, unless that is the restored one.
   * @returns the paths of the segments that precede those backups
   */
  async #addBackups(
    { disk, root, bases }: Archive,
    restored: Base | undefined,
    sequences: [string, SequenceState][],
    noteDamage: (error: unknown) => void,
  ): Promise<ReadonlySet<string>> {
    const covered = new Set(bases.flatMap((base) => listFiles(root, base)).map(({ path }) => path));
    for (const group of groupByCluster(bases)) {
      for (const base of group.toReversed()) {
        for (const { path } of listFiles(root, base)) covered.delete(path);
        if (base === restored) break;
        const backup = await readBaseBackup(disk, root, base).catch(noteDamage);
        if (backup === undefined) continue;
        for (const each of backup.tables.sequences()) sequences.push([...each]);
        this.#highWater = Math.max(this.#highWater, backup.tables.highWater);
        break;
      }
    }
    return covered;
  }

  async #addSegment(disk: Disk, path: string): Promise<void> {
    for (const { items } of decodeSegment(path, await disk.read(path)).records) {
      for (const item of items.map((bytes) => itemCodec.decode(bytes))) {
        if (item.type === "command") this.add(path, item);
      }
    }
  }
}

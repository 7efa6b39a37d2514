/** Applies an archive to a backup, in memory. It needs none of the application's code. */
import { join } from "node:path";
import { U64_MAX } from "../../base/encoding/u64.ts";
import { OracleError } from "../../base/errors.ts";
import { type Disk, isErrno, listIfExists } from "../../disk/disk.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import { isoTime } from "../../format.ts";
import { applyCommand } from "../../machine/apply.ts";
import { FEED_TABLE } from "../../machine/catalog.ts";
import {
  advanceCursor,
  type CommandItem,
  type Cursor,
  findHead,
  formatCursor,
  hasCursor,
  itemCodec,
} from "../../machine/feed.ts";
import { encodeState, type MachineState, openRows } from "../../machine/state.ts";
import { OracleMachine } from "../../oracle/rules/machine.ts";
import type { OracleTables } from "../../oracle/rules/state.ts";
import { physicalMsOf, timestamp } from "../../oracle/rules/timestamp.ts";
import type { ApplicationBackup } from "../../recovery/restore-application.ts";
import { TableReader } from "../../recovery/state/table-reader.ts";
import { HeapGuard } from "../host/heap-guard.ts";
import { decodeSegment, listSegments, type Segment } from "./segments.ts";

/** The archived commands took `count` of the numbers in `[first, next)`. */
interface Taken {
  first: bigint;
  next: bigint;
  count: bigint;
}

/**
 * @param backup the sequences in its `tables` are advanced
 * @throws OracleError TSO_WRONG_FORMAT if the archive does not continue the backup,
 * TSO_LIMIT_REACHED if the heap is too small, or TSO_STORAGE
 */
export function applyArchive(
  root: string,
  { tables, application }: ApplicationBackup,
  disk: Disk = nodeDisk,
): Promise<ApplicationBackup> {
  return guardStorage(root, async () => {
    const machines = new Map(application.machines);
    const replay = new Replay(disk);
    for (const name of new Set([...machines.keys(), ...(await listIfExists(disk, root))])) {
      const [directory, section] = [join(root, name), machines.get(name)];
      const segments = await listSegments(disk, directory).catch((error: unknown) => {
        if (isErrno(error, "ENOTDIR")) return [];
        throw error;
      });
      if (segments.length === 0) {
        if (section !== undefined)
          replay.warnings.push(`machine ${name} has no archive, and is restored as of the backup`);
        continue;
      }
      const reader = new TableReader(new OracleMachine());
      replay.guard.add(reader);
      await reader.load(section);
      const { state } = reader;
      await replay.applySegments(directory, segments, state);
      const view = { chunks: () => encodeState(state), release: () => undefined };
      machines.set(name, { capture: () => view });
    }
    if (replay.lines.length === 0)
      throw refusal(
        root,
        "it has no files named MACHINE/*.changes. Specify the directory that was passed to node.archive",
      );
    replay.advanceSequences(tables);
    const { highWater, lines, warnings } = replay;
    return {
      tables,
      application: { ...application, machines },
      archived: { highWater, lines, warnings },
    };
  });
}

class Replay {
  readonly lines: string[] = [];
  readonly warnings: string[] = [];
  readonly guard = new HeapGuard("tool");
  highWater = 0;
  readonly #disk: Disk;
  readonly #taken = new Map<string, Taken>();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  async applySegments(
    directory: string,
    segments: readonly Segment[],
    state: MachineState,
  ): Promise<void> {
    const seed = state.catalog.feed?.seed;
    if (seed === undefined)
      throw refusal(
        directory,
        "the backup has no feed of this machine. Use a backup from after the feed was added",
      );
    const feed = openRows(state, FEED_TABLE);
    const start = findHead(feed);
    let end: Cursor | undefined;
    let last: CommandItem | undefined;
    for await (const { cursor, bytes } of this.#read(segments, seed, start)) {
      end = cursor;
      if (bytes !== undefined && cursor.position > start.position) {
        const item = itemCodec.decode(bytes);
        if (item.type === "migration")
          throw refusal(
            directory,
            `change ${cursor.position} is the migration to version ${item.version}, whose writes are not archived. Use a backup from after the migration`,
          );
        applyCommand(state, item);
        this.guard.checkGrowth();
        this.#count(directory, item);
        last = item;
      }
      const isKnown = cursor.position > start.position || feed.get(cursor.position) !== undefined;
      if (isKnown && !hasCursor(feed, cursor)) throw refusal(directory, OTHER_HISTORY);
    }
    if (end !== undefined && end.position < start.position)
      this.warnings.push(
        `${directory} ends at change ${end.position}, before the backup at change ${start.position}. Check whether a newer archive exists`,
      );
    const head = findHead(feed);
    const time = last === undefined ? "" : ` at ${isoTime(last.nowMs)}`;
    this.lines.push(
      `applied ${head.position - start.position} commands from ${directory}, through ${formatCursor(head)}${time}`,
    );
  }

  advanceSequences(tables: OracleTables): void {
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
      if (isNew)
        this.lines.push(`sequence ${JSON.stringify(key)} begins in the archive, at ${first}`);
      if (missing > 0n)
        this.warnings.push(
          `${missing} numbers of ${JSON.stringify(key)} from ${from} to ${next - 1n} are not in the archive. They were skipped, or went to getSeq or another machine, which may also have later numbers`,
        );
    }
  }

  /** Yields an unbroken chain of cursors that begins at or before `start`, with their items. */
  async *#read(
    segments: readonly Segment[],
    seed: number,
    start: Cursor,
  ): AsyncGenerator<{ readonly cursor: Cursor; readonly bytes?: Uint8Array }> {
    const first = segments.findLastIndex(({ after }) => after <= start.position);
    let cursor: Cursor | undefined;
    for (const segment of segments.slice(Math.max(first, 0))) {
      const { path } = segment;
      const { records, tornBytes } = decodeSegment(path, await this.#disk.read(path));
      for (const { seed: found, after, items } of records) {
        if (found !== seed) throw refusal(path, OTHER_HISTORY);
        const { position } = cursor ?? start;
        if (after.position > position)
          throw refusal(
            path,
            `changes ${position + 1} to ${after.position} are missing. Add the files that have them, or use a later backup`,
          );
        if (cursor !== undefined && formatCursor(cursor) !== formatCursor(after))
          throw refusal(
            path,
            `it does not continue from ${formatCursor(cursor)}. Do not mix the files of different archives`,
          );
        cursor = after;
        yield { cursor };
        for (const bytes of items) {
          cursor = advanceCursor(cursor, bytes);
          yield { cursor, bytes };
        }
      }
      // The archiver has repeated the torn record of any earlier segment.
      if (tornBytes > 0 && segment === segments.at(-1))
        this.warnings.push(
          `ignored an incomplete record of ${tornBytes} bytes at the end of ${path}`,
        );
    }
  }

  #count(directory: string, item: CommandItem): void {
    this.highWater = Math.max(this.highWater, physicalMsOf(timestamp(item.timestamp)));
    for (const { key, start, count } of item.numbers) {
      const next = start + BigInt(count);
      if (next > U64_MAX)
        throw refusal(directory, `a sequence reaches ${next}, but the limit is ${U64_MAX}`);
      const taken = this.#taken.get(key) ?? { first: start, next, count: 0n };
      if (start < taken.first) taken.first = start;
      if (next > taken.next) taken.next = next;
      taken.count += BigInt(count);
      this.#taken.set(key, taken);
    }
  }
}

const OTHER_HISTORY =
  "it is from another history than the backup, such as another cluster, a feed that was added again, or changes that a restore has lost";

function refusal(path: string, reason: string): OracleError {
  return new OracleError(
    "TSO_WRONG_FORMAT",
    `cannot apply the archive ${path}: ${reason}. Nothing was changed`,
  );
}

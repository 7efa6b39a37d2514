/** Reads the changes of one machine from its segments, as an unbroken chain of cursors. */
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import { type Disk, isErrno, LOCK_NAME, listIfExists } from "../../../lib/disk/disk.ts";
import {
  advanceCursor,
  type Cursor,
  type FeedItem,
  formatCursor,
  itemCodec,
} from "../../../machine/feed.ts";
import { listSerials } from "../files/base-list.ts";
import { type Archive, BASES_FOLDER, type Base, type BaseMachine } from "../files/bases.ts";
import { decodeSegment, parseSegmentName, type Segment } from "../files/segments.ts";

export interface ArchivedChange {
  readonly cursor: Cursor;
  readonly item: FeedItem;
  /** The encoded item. */
  readonly bytes?: Uint8Array;
}

/** Where the changes of one machine are, and where they continue a backup. */
export interface Chain {
  readonly disk: Disk;
  readonly directory: string;
  /** The segments, oldest first. */
  readonly segments: readonly ChainSegment[];
  readonly seed: number;
  /** The last change in the backup. */
  readonly from: Cursor;
  /** The change at which the chain must end. Without it, the chain ends with its segments. */
  readonly through?: Cursor | undefined;
  /** Returns false if the backup's feed has another change at the position of a cursor. */
  readonly agreesWithBackup?: ((cursor: Cursor) => boolean) | undefined;
  readonly onWarning?: ((warning: string) => void) | undefined;
}

export interface ChainSegment extends Segment {
  /** Limits the segment to the part that a base lists, or that is known to be intact. */
  readonly bytes?: number;
  /** The segment's disk, which can differ from the chain's if it is in another member's archive. */
  readonly disk?: Disk;
}

const OTHER_HISTORY =
  "it is from another history than the backup, such as another cluster, a feed that was added again, or changes that a restore has lost";

export function openBaseChain(disk: Disk, root: string, machine: BaseMachine): Chain {
  const { name, seed, from, through, files } = machine;
  const directory = join(root, name);
  const segments = files.flatMap(({ name, bytes }) => {
    const segment = parseSegmentName(directory, name);
    return segment === undefined ? [] : { ...segment, bytes };
  });
  return { disk, directory, segments, seed, from, through };
}

/** Lists the subdirectories that may have segments, beginning with those of `machines`. */
export async function listSubdirectories(
  { disk, root, bases }: Archive,
  machines: Iterable<string>,
) {
  const listed = bases.flatMap((base) => base.machines.map(({ name }) => name));
  const names = new Set([...machines, ...listed, ...(await listIfExists(disk, root))]);
  return [...names].filter((name) => name !== BASES_FOLDER);
}

/** Returns the segments in a directory, and the paths of all other files. */
export async function listDirectory(disk: Disk, directory: string) {
  const names = await listIfExists(disk, directory).catch((error: unknown) => {
    if (isErrno(error, "ENOTDIR")) return [];
    throw error;
  });
  const others = names.filter((name) => name !== LOCK_NAME && !parseSegmentName(directory, name));
  return {
    segments: names.flatMap((name) => parseSegmentName(directory, name) ?? []),
    others: others.map((name) => join(directory, name)),
  };
}

/**
 * Yields the changes after `chain.from`. Segments may overlap, if they agree.
 * @throws OracleError TSO_WRONG_FORMAT when it reaches a gap, damage or another history
 */
export async function* readChain(chain: Chain): AsyncGenerator<ArchivedChange> {
  const { directory, segments, from, through, onWarning } = chain;
  const first = segments.findLastIndex(({ after }) => after <= from.position);
  let end = from;
  let lastRead: Cursor | undefined;
  for (const segment of segments.slice(Math.max(first, 0))) {
    if (end.position === through?.position) break;
    const { path } = segment;
    const { records, isShort } = await readRecords(chain, segment, end);
    for (const { seed, after, items } of records) {
      if (seed !== chain.seed) throw createArchiveError(path, OTHER_HISTORY);
      if (after.position > end.position) {
        throw createArchiveError(
          path,
          `${describeGap(end, after.position)}. Add the files that have them, or use a later backup`,
        );
      }
      lastRead = after;
      checkOverlap(chain, path, lastRead, end);
      for (const bytes of items) {
        lastRead = advanceCursor(lastRead, bytes);
        checkOverlap(chain, path, lastRead, end);
        if (lastRead.position <= end.position) continue;
        if (end.position === through?.position) break;
        end = lastRead;
        yield { cursor: end, item: itemCodec.decode(bytes), bytes };
      }
      if (end.position === through?.position) break;
    }
    if (isShort && end.position !== through?.position) {
      throw createArchiveError(
        path,
        `the file is missing or truncated. Put it back, or restore to a point before it, which follows ${formatCursor(end)}`,
      );
    }
  }
  if (through !== undefined && formatCursor(end) !== formatCursor(through)) {
    throw createArchiveError(
      directory,
      `it ends at ${formatCursor(end)} instead of ${formatCursor(through)}`,
    );
  }
  if (through !== undefined || lastRead === undefined || lastRead.position >= end.position) return;
  const reached = end === from ? "the backup" : "an earlier file";
  onWarning?.(
    `${directory} ends at change ${lastRead.position}, before ${reached} at change ${end.position}. Check whether a newer archive exists`,
  );
}

/** Yields the changes of a chain up to its first gap or damage. */
export async function* readIntact(chain: Chain): AsyncGenerator<ArchivedChange> {
  try {
    yield* readChain(chain);
  } catch (error) {
    if (!(error instanceof OracleError && error.code === "TSO_WRONG_FORMAT")) throw error;
  }
}

/** Returns the cursor at a position of a base's chain, if an intact record has it. */
export async function readCursorAt(chain: Chain, position: number): Promise<Cursor | undefined> {
  const known = [chain.from, chain.through].find((cursor) => cursor?.position === position);
  const isInside = chain.from.position < position && position < (chain.through?.position ?? 0);
  if (!isInside) return known;
  for await (const { cursor } of readIntact(chain)) if (cursor.position === position) return cursor;
  return undefined;
}

/** Returns the segments of a machine, except those that only the bases of other branches list. */
export async function listOwnSegments(
  { disk, root, bases }: Archive,
  machine: string,
  branch: readonly Base[],
): Promise<readonly Segment[]> {
  const foreign = new Set(listSerials(bases, machine));
  const own = bases.filter((base) => branch.includes(base));
  for (const serial of listSerials(own, machine)) foreign.delete(serial);
  const { segments } = await listDirectory(disk, join(root, machine));
  return segments.filter(({ serial }) => !foreign.has(serial));
}

/**
 * A predecessor may have written a segment that no range file lists. Its commands continue the
 * inherited feed, but were discarded, so a successor's segments begin with its first listed one.
 */
export function findFirstSerial(
  { bases }: Archive,
  machine: string,
  branch: readonly Base[],
): number {
  if (branch.every(({ history }) => (history?.origins.length ?? 0) === 0)) return 0;
  const own = bases.filter((base) => branch.includes(base));
  return listSerials(own, machine).reduce((a, b) => Math.min(a, b), Number.POSITIVE_INFINITY);
}

async function readRecords(chain: Chain, segment: ChainSegment, end: Cursor) {
  const { path, after, bytes: listed, disk = chain.disk } = segment;
  const bytes = await disk.read(path).catch((error: unknown) => {
    if (isErrno(error, "ENOENT")) return new Uint8Array();
    throw error;
  });
  const { records, tornBytes } = decodeSegment(path, bytes.subarray(0, listed));
  if (listed !== undefined && bytes.length < listed) return { records, isShort: true };
  if (listed !== undefined && tornBytes > 0) {
    throw createArchiveError(path, "its last record is damaged");
  }
  // The archiver has repeated the torn record of any earlier segment.
  if (tornBytes > 0 && segment === chain.segments.at(-1)) {
    chain.onWarning?.(`ignored an incomplete record of ${tornBytes} bytes at the end of ${path}`);
  }
  if (records.length === 0 && after > end.position) {
    chain.onWarning?.(`${path} is empty, but its name shows that ${describeGap(end, after)}`);
  }
  return { records, isShort: false };
}

function checkOverlap(chain: Chain, path: string, cursor: Cursor, end: Cursor): void {
  const isOld = cursor.position <= chain.from.position;
  if (isOld && chain.agreesWithBackup?.(cursor) === false) {
    throw createArchiveError(path, OTHER_HISTORY);
  }
  if (cursor.position !== end.position || cursor.hash === end.hash) return;
  if (isOld) throw createArchiveError(path, OTHER_HISTORY);
  throw createArchiveError(
    path,
    `it does not continue from ${formatCursor(end)}. Do not mix the files of different histories`,
  );
}

function describeGap(end: Cursor, through: number): string {
  return `changes ${end.position + 1} to ${through} are missing`;
}

export function createArchiveError(path: string, reason: string): OracleError {
  return new OracleError(
    "TSO_WRONG_FORMAT",
    `cannot apply the archive ${path}: ${reason}. Nothing was changed`,
  );
}

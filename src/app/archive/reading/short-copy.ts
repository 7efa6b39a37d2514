/**
 * Restores a base whose segments end early, as in a copy that was taken while a node was writing.
 */
import type { OracleError } from "../../../lib/base/errors.ts";
import { isoTime } from "../../../lib/platform/format.ts";
import { type CommandItem, formatCursor } from "../../../machine/feed.ts";
import type { Base } from "../files/bases.ts";
import { hasSize } from "../files/segments.ts";
import type { Point } from "../planning/points.ts";
import { type Chain, createArchiveError, readIntact } from "./chain.ts";
import { findCut } from "./locate.ts";

/** Where the whole records of one machine end. */
interface ShortEnd {
  /** The first segment that is missing or truncated. */
  readonly path: string;
  readonly cursor: string;
  /** The last whole command after the backup. */
  readonly last: CommandItem | undefined;
  /** The last time that this machine can be restored to. */
  readonly throughMs: number;
}

/**
 * Returns the chains of a base, each shortened to its whole records, and their cut as in `findCut`.
 * @throws OracleError TSO_WRONG_FORMAT if the point may lie beyond them, or as `findCut`
 */
export async function cutBase(base: Base, listed: readonly Chain[], until: Point) {
  const chains: Chain[] = [];
  const ends: ShortEnd[] = [];
  for (const chain of listed) {
    const path = await findShortSegment(chain);
    if (path === undefined) {
      chains.push(chain);
      continue;
    }
    let through = chain.from;
    let last: CommandItem | undefined;
    for await (const { cursor, item } of readIntact(chain)) {
      through = cursor;
      if (item.type === "command") last = item;
    }
    chains.push({ ...chain, through });
    const throughMs = Math.max(base.fromMs, last?.nowMs ?? 0);
    ends.push({ path, cursor: formatCursor(through), last, throughMs });
  }
  const [earliest] = ends.toSorted((a, b) => a.throughMs - b.throughMs);
  const cut = await findCut(chains, until, true);
  if (earliest === undefined) return { chains, cut };

  const isBeforeAll =
    cut !== undefined && ends.every(({ last }) => last !== undefined && cut <= last.timestamp);
  if (isBeforeAll) return { chains, cut };
  if (until.type !== "time" || until.ms > earliest.throughMs) throw createShortCopyError(earliest);
  // A missing command can have the same time as the last whole one, and others can depend on it.
  const limits = ends.map(({ last }) => (last?.timestamp ?? 0n) + 1n);
  let lowest = cut;
  for (const limit of limits) if (lowest === undefined || limit < lowest) lowest = limit;
  return { chains, cut: lowest };
}

async function findShortSegment(chain: Chain): Promise<string | undefined> {
  for (const { path, bytes, disk = chain.disk } of chain.segments) {
    if (bytes !== undefined && !(await hasSize(disk, path, bytes))) return path;
  }
  return undefined;
}

function createShortCopyError({ path, cursor, last, throughMs }: ShortEnd): OracleError {
  // The time of a base is read after its snapshot, and commands continue meanwhile.
  const caveat = last === undefined ? ". Commands from just before that time may be missing" : "";
  return createArchiveError(
    path,
    `the file is missing or truncated. Put it back, or restore through the last whole record, ${cursor}, by setting until (--until) to ${isoTime(throughMs)}${caveat}`,
  );
}

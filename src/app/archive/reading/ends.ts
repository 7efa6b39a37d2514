/** Reads the tail of each given archive, for a new cluster's origin and for a surviving disk. */
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import type { HistoryEnd } from "../../../machine/origins.ts";
import type { Inheritance } from "../../../recovery/quorum-loss/inheritance.ts";
import { toHistoryEnd } from "../planning/histories.ts";
import type { Facts, Source } from "../planning/plan.ts";
import { addTails, describeUnrestorable, readOwnTails, type Tail } from "./tails.ts";

export interface ArchiveEnd {
  readonly archive: Source;
  /** The tails of the newest base. There are none if that has lost a file. */
  readonly tails: readonly Tail[];
}

export async function readEnds({ archives, incomplete }: Facts): Promise<readonly ArchiveEnd[]> {
  const ends: ArchiveEnd[] = [];
  for (const archive of archives) {
    const { root, newest } = archive;
    const tails = incomplete.has(newest)
      ? []
      : await guardStorage(root, () => readOwnTails(archive, newest));
    ends.push({ archive, tails });
  }
  return ends;
}

/** Returns how far the tails reach, so that their commands do not count as overlooked. */
export function listSeenTails(ends: readonly ArchiveEnd[]): readonly HistoryEnd[] {
  return ends
    .filter(hasChanges)
    .map(({ archive, tails }) => toHistoryEnd(addTails(archive.newest, tails, "whole")));
}

/** Returns an archive whose newest base reaches as far as a restore would. */
export function toRestorable(end: ArchiveEnd): Source {
  const { archive, tails } = end;
  if (!hasChanges(end)) return archive;
  const newest = addTails(archive.newest, tails, "restorable");
  return { ...archive, newest, bases: [...archive.bases.slice(0, -1), newest] };
}

/** Returns a warning for each tail with changes that neither a disk nor a restore has. */
export function describeTailsAfter(
  ends: readonly ArchiveEnd[],
  { origin }: Inheritance,
): readonly string[] {
  return ends
    .filter(({ archive }) => archive.newest.clusterId === origin.parentId)
    .flatMap(({ tails }) => tails)
    .flatMap((tail) => {
      const onDisk = origin.from.find(({ seed }) => seed === tail.chain.seed)?.position;
      return describeUnrestorable(tail, onDisk) ?? [];
    });
}

function hasChanges({ tails }: ArchiveEnd): boolean {
  return tails.some(({ chain }) => chain.segments.length > 0);
}

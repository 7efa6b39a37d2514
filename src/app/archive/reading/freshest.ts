/** Compares the archives of several members with each other, or with a surviving disk. */
import { OracleError } from "../../../base/errors.ts";
import { guardStorage } from "../../../disk/storage-error.ts";
import { isoTime } from "../../../format.ts";
import type { ArchiveComparison, Inheritance } from "../../../recovery/quorum-loss/inheritance.ts";
import { type Archive, type ArchivePlace, type Base, listBases } from "../files/bases.ts";
import { decideAccess, rankArchives, toIdentity } from "../planning/histories.ts";
import { describeRefusal } from "../writing/refusals.ts";
import { listSeen } from "./omissions.ts";
import { applyArchive, type ReplayedBackup, type ReplayOptions } from "./replay.ts";

/**
 * Applies the freshest archive of the newest history that can restore the point. No number in any
 * of the archives is issued again.
 * @throws as `applyArchive`, or OracleError TSO_INVALID_ARGUMENT if no history is the newest
 */
export async function applyFreshest(
  places: readonly ArchivePlace[],
  options: Pick<ReplayOptions, "backup" | "until">,
): Promise<ReplayedBackup> {
  const [only, second] = places;
  if (only !== undefined && second === undefined) {
    return applyArchive(only.root, { ...options, disk: only.disk });
  }
  const archives = await readArchives(places);
  const reaches = archives.map(describeReach);
  const failures: OracleError[] = [];
  for (const chosen of rankArchives(archives)) {
    try {
      const others = archives.filter((each) => each !== chosen);
      const result = await applyArchive(chosen.root, { ...options, disk: chosen.disk, others });
      const { archived } = result;
      const lines = [...reaches, `used the archive ${chosen.root}`, ...archived.lines];
      const skipped = failures.map(
        ({ detail }) => `could not use an archive that is at least as fresh: ${detail}`,
      );
      const overlooked = await describeOverlooked(chosen.newest, others);
      const warnings = [...skipped, ...overlooked, ...archived.warnings];
      return { ...result, archived: { ...archived, lines, warnings } };
    } catch (error) {
      if (
        !(error instanceof OracleError) ||
        !["TSO_WRONG_FORMAT", "TSO_INVALID_ARGUMENT"].includes(error.code)
      ) {
        throw error;
      }
      failures.push(error);
    }
  }
  throw (
    failures[0] ??
    new OracleError(
      "TSO_INVALID_ARGUMENT",
      `the archives end in different clusters, and none of them has replaced all the others: ${reaches.join("; ")}. One may be a drill or another deployment. Specify only the archives of the cluster to restore. Nothing was changed`,
    )
  );
}

/** Describes the commands of earlier clusters that the history of `newest` has never seen. */
async function describeOverlooked(newest: Base, archives: readonly Archive[]): Promise<string[]> {
  const warnings: string[] = [];
  for (const archive of archives) {
    const access = decideAccess(toIdentity(newest), archive);
    if (access.type === "refuse" && access.reason === "lost-changes") {
      warnings.push(`the archive ${archive.root} ${await describeRefusal(archive, access)}`);
    }
  }
  return warnings;
}

/** Finds the archives that the cluster which a recovery is about to create could not continue. */
export async function compareWithDisk(
  places: readonly ArchivePlace[],
  { origin, earlier }: Inheritance,
): Promise<ArchiveComparison> {
  const archives = await readArchives(places);
  const seeds = origin.from.map(({ seed }) => seed);
  const identity = { clusterId: origin.clusterId, origins: [...earlier, origin], seeds };
  const objections: string[] = [];
  for (const archive of archives) {
    const access = decideAccess(identity, archive);
    if (access.type === "refuse" && access.reason !== "written-since") {
      objections.push(`the archive ${archive.root} ${await describeRefusal(archive, access)}`);
    }
  }
  return { lines: archives.map(describeReach), objections, seen: await listSeen(archives) };
}

/** @throws OracleError TSO_WRONG_FORMAT for an archive without a base, which may be unmounted */
async function readArchives(places: readonly ArchivePlace[]) {
  const archives: (Archive & { readonly newest: Base })[] = [];
  for (const { disk, root } of places) {
    const { bases } = await guardStorage(root, () => listBases(disk, root));
    const newest = bases.at(-1);
    if (newest === undefined) {
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${root} has no base backup, so it cannot be compared. Check the path and the mount, or leave it out. Nothing was changed`,
      );
    }
    archives.push({ disk, root, bases, newest });
  }
  return archives;
}

function describeReach({ root, newest }: { root: string; newest: Base }): string {
  const ends = newest.machines.map(
    ({ name, through }) => `, ${name} at change ${through.position}`,
  );
  return `the archive ${root} reaches ${isoTime(newest.throughMs)} in cluster ${newest.clusterId}${ends.join("")}`;
}

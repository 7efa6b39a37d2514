/** Reads the facts of archives that a plan needs. */
import { OracleError } from "../../../lib/base/errors.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import type { Issued } from "../../../recovery/issued.ts";
import { findLostFile } from "../files/base-list.ts";
import type { Archive, Base } from "../files/bases.ts";
import { findBranch, hasSameOrigin, pairFeeds, splitArchives } from "../planning/branches.ts";
import type { Facts, Source } from "../planning/plan.ts";
import type { Point } from "../planning/points.ts";
import { openBaseChain, readCursorAt } from "./chain.ts";
import { createEmptyArchiveError, locateChange } from "./locate.ts";
import { readFolderIssued } from "./numbers.ts";
import type { ReplayOptions } from "./replay.ts";
import { addAllTails } from "./tails.ts";

/** @throws OracleError TSO_WRONG_FORMAT for a folder without a base, or if damage hides a cursor */
export async function readFacts(
  folders: readonly Archive[],
  { backup, until, isReadOnly }: ReplayOptions = {},
): Promise<Facts> {
  const archives: Source[] = [];
  const incomplete = new Set<Base>();
  const issued: Issued[] = [];
  for (const folder of folders) {
    const { disk, root } = folder;
    const needsBase = backup === undefined || folders.length > 1;
    if (needsBase && folder.bases.length === 0) throw createEmptyArchiveError(root);
    for (const bases of splitArchives(folder.bases)) {
      archives.push(...bases.slice(-1).map((newest) => ({ disk, root, bases, newest })));
    }
    await guardStorage(root, async () => {
      for (const base of folder.bases) {
        if ((await findLostFile(disk, root, base)) !== undefined) incomplete.add(base);
      }
      const machines = backup?.application.machines.keys() ?? [];
      if (!isReadOnly) issued.push(await readFolderIssued(folder, machines));
    });
  }
  const forks: [Base, Base][] = [];
  for (const archive of archives) {
    for (const { newest } of archives.filter((other) => other !== archive)) {
      if (await contradicts(archive, newest)) forks.push([archive.newest, newest]);
    }
  }
  return {
    folders,
    archives,
    incomplete,
    issued,
    forks,
    located: await locateInAll(archives, until),
  };
}

/** Whether the newest branch of an archive has another change where `end` ends. */
async function contradicts({ disk, root, bases, newest }: Source, end: Base): Promise<boolean> {
  if (!hasSameOrigin(newest, end)) return false;
  for (const [feed, { through }] of findBranch(bases, newest).flatMap((base) =>
    pairFeeds(base, end),
  )) {
    const cursor = await readCursorAt(openBaseChain(disk, root, feed), through.position);
    if (cursor !== undefined && cursor.hash !== through.hash) return true;
  }
  return false;
}

async function locateInAll(archives: readonly Source[], until: Point | undefined) {
  const located = new Set<Base>();
  if (until?.type !== "cursor") return located;
  let damage: unknown;
  for (const archive of archives) {
    const { disk, root, bases } = archive;
    try {
      const extended = await addAllTails(archive);
      const { base } = await locateChange(disk, root, extended, until.cursor);
      for (const each of bases) if (each.serial === base.serial) located.add(each);
    } catch (error) {
      if (!(error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT")) damage = error;
    }
  }
  if (located.size === 0 && damage !== undefined) throw damage;
  return located;
}

/**
 * Selects the changes that continue a backup file, in an archive that can have several histories.
 */
import { join } from "node:path";
import { type Cursor, formatCursor } from "../../../machine/feed.ts";
import type { Archive, Base } from "../files/bases.ts";
import {
  type Chain,
  createArchiveError,
  listDirectory,
  listOwnSegments,
  readIntact,
} from "./chain.ts";

/** Where a backup file ends in the feed of one machine. */
interface FileEnd {
  readonly clusterId: string;
  readonly machine: string;
  readonly seed: number;
  readonly from: Cursor;
}

/**
 * Returns the chain from a backup file into the history of `target`.
 * @throws OracleError TSO_WRONG_FORMAT if the changes after the file lead into another history
 */
export async function openFileChain(
  archive: Archive,
  { clusterId, machine, seed, from }: FileEnd,
  target: Base | undefined,
  branch: readonly Base[],
): Promise<Chain> {
  const { disk, root } = archive;
  const directory = join(root, machine);
  if (target === undefined || target.clusterId === clusterId) {
    return {
      disk,
      directory,
      seed,
      from,
      segments: await listOwnSegments(archive, machine, branch),
    };
  }
  const { segments } = await listDirectory(disk, directory);
  const through = target.machines.find(({ name }) => name === machine)?.through;
  const chain = { disk, directory, seed, from, segments, through };
  let end = from;
  for await (const { cursor } of readIntact(chain)) end = cursor;
  if (through !== undefined && formatCursor(end) === formatCursor(through)) return chain;
  throw createArchiveError(
    directory,
    `the backup file is from cluster ${clusterId}, and its changes do not lead to those of cluster ${target.clusterId}, which is another history. Omit the file, because the archive has its own base backups`,
  );
}

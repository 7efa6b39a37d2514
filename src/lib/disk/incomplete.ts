/**
 * The file `INCOMPLETE` marks a directory that an import, a restore or a move has not finished.
 * Nothing starts on such a directory or initialises it, because its sequences would start at 0.
 */
import { join } from "node:path";
import { OracleError } from "../base/errors.ts";
import { formatName } from "../base/first-start.ts";
import { type Disk, removeIfExists } from "./disk.ts";

export const INCOMPLETE = "INCOMPLETE";

/**
 * An empty or torn file only reserves the directory, and any of these commands may continue there.
 * A command stores a line with its name before it writes a node's log, which then belongs to it.
 */
export type Incompletion =
  | { readonly status: "absent" }
  | { readonly status: "reserved"; readonly isTorn: boolean }
  | { readonly status: "building"; readonly line: string };

/** @param names the directory's files */
export async function readIncompletion(
  disk: Disk,
  directory: string,
  names: readonly string[],
): Promise<Incompletion> {
  if (!names.includes(INCOMPLETE)) return { status: "absent" };
  const line = new TextDecoder().decode(await disk.read(join(directory, INCOMPLETE)));
  if (line.endsWith("\n")) return { status: "building", line };
  return { status: "reserved", isTorn: line !== "" };
}

/** Durably removes the file, if it exists. */
export async function removeIncomplete(disk: Disk, directory: string): Promise<void> {
  await removeIfExists(disk, join(directory, INCOMPLETE));
  await disk.syncDirectory(directory);
}

export function createIncompleteError(directory: string, found: Incompletion): OracleError {
  const path = formatName(join(directory, INCOMPLETE));
  return new OracleError(
    "TSO_WRONG_FORMAT",
    found.status === "building"
      ? `${formatName(directory)} is not complete: rerun the command that was creating it (see ${path})`
      : `${formatName(directory)} is not complete: an import, restore or move into it has failed, was interrupted or is still running. Run that command again. Only if its data is not wanted, and sequences may start at 0, delete ${path}`,
  );
}

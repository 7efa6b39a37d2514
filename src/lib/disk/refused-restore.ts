/**
 * Marks restored data whose start was refused because the old cluster was still running (rule M10).
 * That cluster can issue more numbers, so the data must stay refused after it has stopped.
 */
import { join } from "node:path";
import { invalidOption } from "../base/errors.ts";
import { nameOption } from "../base/option-names.ts";
import { createMarker, type Disk, listIfExists } from "./disk.ts";
import { guardStorage } from "./storage-error.ts";

export const RESTORE_REFUSED = "RESTORE-REFUSED";

/** The caller must hold the directory lock. @returns the path of the marker */
export async function markRefusedRestore(disk: Disk, directory: string): Promise<string> {
  await guardStorage(directory, () => createMarker(disk, directory, RESTORE_REFUSED));
  return join(directory, RESTORE_REFUSED);
}

/** Returns a message for the operator if the directory has the marker. */
export async function findRefusedRestore(
  disk: Disk,
  directory: string,
): Promise<string | undefined> {
  const names = await guardStorage(directory, () => listIfExists(disk, directory));
  if (!names.includes(RESTORE_REFUSED)) return undefined;
  return describeRefusal("was still running at an earlier start", join(directory, RESTORE_REFUSED));
}

/** @throws OracleError TSO_INVALID_OPTION if the directory has the marker */
export async function checkRefusedRestore(disk: Disk, directory: string): Promise<void> {
  const detail = await findRefusedRestore(disk, directory);
  if (detail !== undefined) throw invalidOption(detail);
}

/** @param marker the path of the marker, or undefined if a custom storage has none */
export function describeRunningCluster(
  addresses: readonly string[],
  marker: string | undefined,
): string {
  return describeRefusal(`is still running at ${addresses.join(", ")}`, marker);
}

function describeRefusal(finding: string, marker: string | undefined): string {
  const unblock = marker === undefined ? "start again" : `delete the file ${marker}`;
  return [
    `this data was restored, but the cluster that it would replace ${finding}`,
    "That cluster may have issued numbers since the restore, which this data would repeat",
    `If a majority of that cluster's disks is intact, nothing needs a restore: start this node on an empty directory with ${nameOption("--join")}, and run \`tsoracle admin replace OLD NEW\` with the IDs from \`tsoracle admin members\``,
    "To replace that cluster instead, stop all its nodes, update any list of next values, and restore again into an empty directory",
    "In an application, keep the archive, and restore with the option drill (--drill) for a test",
    `Only if this data has already served production, keep it, stop the old nodes, and ${unblock}`,
    "See docs/operations/recovery.md",
  ].join(". ");
}

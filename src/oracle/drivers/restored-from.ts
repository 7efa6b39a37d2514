/**
 * Records the clusters whose backups were imported into a single server's directory, so that a
 * cluster which takes over that directory can stop their nodes (rule M10). Each record is the name
 * of an empty file, which a crash cannot leave half written.
 */
import { join } from "node:path";
import { createMarker, type Disk, listIfExists } from "../../lib/disk/disk.ts";
import { RESTORE_REFUSED } from "../../lib/disk/refused-restore.ts";
import { guardStorage } from "../../lib/disk/storage-error.ts";

const MARKER = /^RESTORED-FROM-([0-9a-f]{32})$/;

/** Returns the names of the files that restores and their refusals have left in the directory. */
export async function listRestoreMarkers(
  disk: Disk,
  directory: string,
): Promise<readonly string[]> {
  const names = await guardStorage(directory, () => listIfExists(disk, directory));
  return names.filter(isRestoreMarker);
}

export function isRestoreMarker(name: string): boolean {
  return MARKER.test(name) || name === RESTORE_REFUSED;
}

/** Removes the records of an import that wrote no state. The caller must hold the directory lock. */
export async function forgetRestores(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) {
    if (MARKER.test(name)) await disk.remove(join(directory, name));
  }
}

/** Returns the IDs of the clusters that the directory was restored from. */
export async function listRestoredFrom(disk: Disk, directory: string): Promise<readonly string[]> {
  const names = await listRestoreMarkers(disk, directory);
  return names.flatMap((name) => MARKER.exec(name)?.[1] ?? []);
}

/** Durably creates a marker unless it exists. The caller must hold the directory lock. */
export async function markRestored(
  disk: Disk,
  directory: string,
  clusterId: string,
): Promise<void> {
  const name = `RESTORED-FROM-${clusterId}`;
  // A host's log has another form of ID, and no nodes that dial a peer port.
  if (!MARKER.test(name)) return;
  await guardStorage(directory, () => createMarker(disk, directory, name));
}

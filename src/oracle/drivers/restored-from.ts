/**
 * Records the clusters whose backups were imported into a single server's directory, so that a
 * cluster which takes over that directory can stop their nodes (rule M10). Each record is the name
 * of an empty file, which a crash cannot leave half written.
 */
import { join } from "node:path";
import { type Disk, listIfExists } from "../../disk/disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";

const MARKER = /^RESTORED-FROM-([0-9a-f]{32})$/;

export function nameRestoreMarker(clusterId: string): string {
  return `RESTORED-FROM-${clusterId}`;
}

/** Returns the IDs of the clusters that the directory was restored from. */
export async function listRestoredFrom(disk: Disk, directory: string): Promise<readonly string[]> {
  const names = await guardStorage(directory, () => listIfExists(disk, directory));
  return names.flatMap((name) => MARKER.exec(name)?.[1] ?? []);
}

/** Durably creates a marker unless it exists. The caller must hold the directory lock. */
export async function markRestored(
  disk: Disk,
  directory: string,
  clusterId: string,
): Promise<void> {
  const name = nameRestoreMarker(clusterId);
  // A host's log has another form of ID, and no nodes that dial a peer port.
  if (!MARKER.test(name)) return;
  await guardStorage(directory, async () => {
    if (!(await listIfExists(disk, directory)).includes(name)) {
      const file = await disk.create(join(directory, name));
      await file.close();
    }
    await disk.syncDirectory(directory);
  });
}

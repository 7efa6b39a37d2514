/** A shared directory as the storage for snapshots. */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { invalidOption, messageOf } from "../../../lib/base/errors.ts";
import { type ReplacingDisk, removeIfExists } from "../../../lib/disk/disk.ts";
import type { SnapshotStorage } from "./snapshots.ts";

/**
 * Never creates the directory, because a missing one usually means that a volume is not mounted.
 * @throws OracleError TSO_INVALID_OPTION
 */
export async function openDirectory(disk: ReplacingDisk, path: string): Promise<SnapshotStorage> {
  await disk.list(path).catch((cause: unknown) => {
    throw invalidOption(
      `snapshots is "${path}", but must be an existing directory that every node shares: ${messageOf(cause)}`,
      { cause },
    );
  });
  return {
    async write(name, bytes) {
      // Two nodes can save the same position concurrently.
      const temporary = join(path, `${name}.${randomUUID()}`);
      try {
        const file = await disk.createDurable(temporary);
        await file.write(bytes, 0).finally(() => file.close());
        await disk.rename(temporary, join(path, name));
      } finally {
        await removeIfExists(disk, temporary);
      }
      await disk.syncDirectory(path);
    },
    read: (name) => disk.read(join(path, name)),
    list: () => disk.list(path),
    remove: (name) => removeIfExists(disk, join(path, name)),
  };
}

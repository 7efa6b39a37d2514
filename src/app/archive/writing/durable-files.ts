/** Writes the whole files in the folder of an archive's bases. */
import { dirname } from "node:path";
import { type Disk, type ReplacingDisk, removeIfExists } from "../../../lib/disk/disk.ts";

type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** The size after which a file is flushed, so that no single flush delays the segments for long. */
const FLUSH_BYTES = 16 * 1024 * 1024;

/**
 * Writes a file durably, and returns its size. A file that cannot be completed is removed, because
 * the disk may be full.
 */
export async function createFile(disk: Disk, path: string, chunks: Chunks): Promise<number> {
  const file = await disk.create(path);
  let bytes = 0;
  try {
    for await (const chunk of chunks) {
      await file.write(chunk, bytes);
      bytes += chunk.length;
      if (bytes % FLUSH_BYTES < chunk.length) await file.datasync();
    }
    await file.datasync();
  } catch (error) {
    await file.close();
    await removeIfExists(disk, path);
    throw error;
  }
  await file.close();
  return bytes;
}

/** Creates or replaces a file atomically, and returns its size. */
export async function replaceFile(
  disk: ReplacingDisk,
  path: string,
  chunks: Chunks,
): Promise<number> {
  await removeIfExists(disk, `${path}.tmp`);
  const bytes = await createFile(disk, `${path}.tmp`, chunks);
  await disk.rename(`${path}.tmp`, path);
  await disk.syncDirectory(dirname(path));
  return bytes;
}

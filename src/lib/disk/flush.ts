/**
 * Flushes an open file. Yarn Plug'n'Play replaces `FileHandle` with a class that cannot flush, but
 * whose descriptor is real. The descriptor is only the fallback, because Node's permission model
 * disables the functions that flush one.
 */
import { fdatasync, fsync } from "node:fs";
import type { FileHandle } from "node:fs/promises";
import { promisify } from "node:util";
import { messageOf } from "../base/errors.ts";

/** Flushes the contents, and the metadata that is needed to read them. */
export function flushData(handle: FileHandle): Promise<void> {
  return flush(handle, "datasync", fdatasync);
}

/** Flushes the contents and all metadata. */
export function flushAll(handle: FileHandle): Promise<void> {
  return flush(handle, "sync", fsync);
}

async function flush(
  handle: FileHandle,
  method: "sync" | "datasync",
  flushDescriptor: typeof fsync,
): Promise<void> {
  try {
    await handle[method]();
  } catch (error) {
    // A flush that really failed is never repeated: the second one can succeed without the data.
    if (messageOf(error) !== "Method not implemented.") throw error;
    await promisify(flushDescriptor)(handle.fd);
  }
}

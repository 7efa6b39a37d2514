import type { OracleError } from "../base/errors.ts";
import { isSystemFile } from "./foreign-files.ts";

/**
 * The file operations that durable storage needs. Paths are absolute or relative to the working
 * directory. A failure is the system's own error, with its `code`. `FaultyDisk` in `testing/`
 * implements the same with crashes, torn writes and other failures.
 */
export interface Disk {
  /** Creates a directory and its parents, durably. Does nothing if it exists. */
  makeDirectory(path: string): Promise<void>;
  /** The names in a directory, sorted, without those of locks. */
  list(directory: string): Promise<readonly string[]>;
  read(path: string): Promise<Uint8Array>;
  /**
   * Reads `length` bytes from `position`, or fewer at the end of the file.
   * @param into a buffer of at least this length, which may be used for the result.
   */
  readPart(path: string, position: number, length: number, into?: Uint8Array): Promise<Uint8Array>;
  /** Free space for files in this directory, in bytes. */
  freeBytes(directory: string): Promise<number>;
  /** Creates a file for writing; fails with EEXIST if the name is taken. */
  create(path: string): Promise<DiskFile>;
  /** Like `create`, for a file whose writes are durable when they return. */
  createDurable(path: string): Promise<DurableFile>;
  /** Opens an existing file for writing. */
  open(path: string): Promise<DiskFile>;
  /**
   * Gives a file a second name; fails with EEXIST if that is taken. So of two writers only one can
   * succeed.
   */
  link(from: string, to: string): Promise<void>;
  remove(path: string, options?: RemoveOptions): Promise<void>;
  /** Makes the names in the directory durable. */
  syncDirectory(path: string): Promise<void>;
  /**
   * Locks the directory for this caller.
   * @throws OracleError TSO_LOCKED if another process, or another caller in this process, has
   * locked it
   */
  lock(directory: string): Promise<DirectoryLock>;
}

export interface RemoveOptions {
  /**
   * For a large file that nobody reads any more: its space may be freed a part at a time. Some file
   * systems hold up all writes while they free it, for about 1 ms a MiB.
   */
  readonly gradually?: boolean | undefined;
}

/** A disk that can also replace a file in one step, and delete directories. */
export interface ReplacingDisk extends Disk {
  /** Deletes an empty directory. */
  removeDirectory(path: string): Promise<void>;
  /** Gives a file another name. A file that had this name is gone. */
  rename(from: string, to: string): Promise<void>;
}

/** An open file whose writes become durable with `datasync`. */
export interface DiskFile {
  /** Writes all of `bytes` at `position`. They are durable only after `datasync`. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  /** Makes everything written so far durable. */
  datasync(): Promise<void>;
  close(): Promise<void>;
}

/** A file that flushes every write. After a failed write, its bytes may be on disk or not. */
export interface DurableFile {
  /** Writes all of `bytes` at `position`, durably. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  close(): Promise<void>;
}

/** Held until `release` or the end of the process, however it ends. */
export interface DirectoryLock {
  /** Why the lock was lost. Nothing may be written from then on. */
  readonly failure?: OracleError | undefined;
  /** Which other processes it may not keep out, in sentences. */
  readonly warnings?: readonly string[] | undefined;
  /**
   * Called before the directory is read by a process that is going to write there. Where the lock
   * cannot refuse a process of another machine, this makes that one lose its lock.
   * @throws OracleError TSO_LOCKED if that one has done the same
   */
  beginWriting?(): Promise<void>;
  release(): Promise<void>;
}

/** The lock file on macOS, which may be in any data directory. */
export const LOCK_NAME = "LOCK";

/** Whether `error` is a system error with this `code`, such as ENOENT. */
export function isErrno(error: unknown, code: string): boolean {
  return error instanceof Error && "code" in error && error.code === code;
}

/** The names in a directory, sorted and without system files; none if it does not exist. */
export async function listIfExists(disk: Disk, directory: string): Promise<readonly string[]> {
  try {
    return (await disk.list(directory)).filter((name) => !isSystemFile(name));
  } catch (error) {
    if (isErrno(error, "ENOENT")) return [];
    throw error;
  }
}

export async function removeIfExists(disk: Disk, path: string): Promise<void> {
  await disk.remove(path).catch((error: unknown) => {
    if (!isErrno(error, "ENOENT")) throw error;
  });
}

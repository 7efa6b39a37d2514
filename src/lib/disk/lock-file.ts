/** The lock of a directory on macOS and Windows: the file `LOCK`, opened exclusively. */
import { constants } from "node:fs";
import { type FileHandle, open, stat } from "node:fs/promises";
import { join } from "node:path";
import { OracleError } from "../base/errors.ts";
import { type DirectoryLock, isErrno } from "./disk.ts";
import { createLockedError } from "./lock-holder.ts";
import { FILE_MODE } from "./modes.ts";

/** The flags of an exclusive open, for which Node has no names, and its error if the file is held. */
const EXCLUSIVE = {
  // O_EXLOCK and O_NONBLOCK, with which open(2) takes a flock(2) lock.
  darwin: { flags: 0x20 | 0x4, held: "EAGAIN" },
  // libuv's UV_FS_O_EXLOCK, which opens the file without sharing.
  win32: { flags: 0x1000_0000, held: "EBUSY" },
} as const;

type Platform = keyof typeof EXCLUSIVE;

const HELD = Symbol.for("tsoracle.lockedDirectories");
/** Every copy of this package in a thread sees the same set. It only selects the message. */
const shared: typeof globalThis & { [HELD]?: Set<string> } = globalThis;

/** @throws OracleError TSO_LOCKED if the lock is held; TSO_STORAGE if locking has no effect. */
export async function lockByFile(directory: string, platform: Platform): Promise<DirectoryLock> {
  const { dev, ino } = await stat(directory, { bigint: true });
  const id = `${dev}/${ino}`;
  shared[HELD] ??= new Set();
  const held = shared[HELD];
  const handle = await openExclusively(directory, platform);
  if (handle === undefined) {
    throw createLockedError(directory, held.has(id) ? "this-process" : "unknown");
  }
  held.add(id);
  const release = (): Promise<void> => {
    held.delete(id);
    return handle.close();
  };
  try {
    await checkExclusion(directory, platform);
  } catch (error) {
    await release();
    throw error;
  }
  return { release };
}

/** A runtime that does not know the flags may ignore them, which would let two servers run. */
async function checkExclusion(directory: string, platform: Platform): Promise<void> {
  const second = await openExclusively(directory, platform);
  if (second === undefined) return;
  await second.close();
  throw new OracleError(
    "TSO_STORAGE",
    `cannot lock ${directory}: this runtime or file system ignores exclusive opens. Use Node and a local disk`,
  );
}

/** Returns `undefined` if the file is held. */
async function openExclusively(
  directory: string,
  platform: Platform,
): Promise<FileHandle | undefined> {
  const { flags, held } = EXCLUSIVE[platform];
  try {
    return await open(
      join(directory, "LOCK"),
      constants.O_RDWR | constants.O_CREAT | flags,
      FILE_MODE,
    );
  } catch (error) {
    if (isErrno(error, held)) return undefined;
    throw error;
  }
}

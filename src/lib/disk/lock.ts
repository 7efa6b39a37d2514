import { stat } from "node:fs/promises";
import { createServer } from "node:net";
import { OracleError } from "../base/errors.ts";
import { type DirectoryLock, type Enqueue, isErrno } from "./disk.ts";
import { bindOnBun } from "./lock-bun.ts";
import { lockByFile } from "./lock-file.ts";
import { createLockedError, findSocketHolder } from "./lock-holder.ts";
import { isLockedInside, lockInside } from "./lock-inside.ts";
import { closeServer, listen } from "./lock-socket.ts";

/** Length of a Unix socket's name on Linux, in bytes. */
const SOCKET_NAME_BYTES = 108;

/**
 * Locks a directory with a kernel lock that is released when the process exits. There is no
 * timeout, no PID to check, and nothing to clean up after a kill. The lock is identified by the
 * directory's device and inode, so all paths to the directory lead to the same lock.
 *
 * On Linux the lock is an abstract socket. Abstract names are local to a network namespace, so a
 * second lock is placed inside the directory. The abstract socket is still needed because it
 * arbitrates atomically between processes that start together, and because older releases respect
 * it.
 */
export async function lockDirectory(directory: string, enqueue?: Enqueue): Promise<DirectoryLock> {
  switch (process.platform) {
    case "linux":
      return lockBySocket(directory, enqueue);
    case "darwin":
    case "win32":
      return lockByFile(directory, process.platform);
    default:
      throw new OracleError(
        "TSO_STORAGE",
        `cannot lock ${directory}: locking is supported only on Linux, macOS and Windows, not on ${process.platform}`,
      );
  }
}

/** On macOS and Windows, finding out takes the lock for a moment. On Linux, it disturbs nobody. */
export async function isLocked(directory: string): Promise<boolean> {
  if (process.platform === "linux") return isLockedInside(directory);
  try {
    await (await lockDirectory(directory)).release();
    return false;
  } catch (error) {
    if (error instanceof OracleError && error.code === "TSO_LOCKED") return true;
    throw error;
  }
}

async function lockBySocket(directory: string, enqueue?: Enqueue): Promise<DirectoryLock> {
  const { dev, ino } = await stat(directory, { bigint: true });
  const prefix = `\0tsoracle/lock/${dev}/${ino}`;
  // Some runtimes pad the name to the full address length and others do not. A name that already
  // has the full length is the same in all of them.
  const releaseName = await takeName(directory, prefix.padEnd(SOCKET_NAME_BYTES, "\0"));
  try {
    const inside = await lockInside(directory, enqueue);
    return {
      get failure() {
        return inside.failure;
      },
      warnings: inside.warnings,
      beginWriting: async () => inside.beginWriting?.(),
      release: async () => {
        await inside.release();
        await releaseName();
      },
    };
  } catch (error) {
    await releaseName();
    throw error;
  }
}

/**
 * Binds an abstract socket, and returns a function that releases it.
 * @throws OracleError TSO_LOCKED if another socket has the name.
 */
async function takeName(directory: string, name: string): Promise<() => Promise<void>> {
  const release = "bun" in process.versions ? bindOnBun(name) : await listenOn(name);
  if (release === undefined) throw createLockedError(directory, await findSocketHolder(name));
  return release;
}

/** Returns a function that releases the name, or `undefined` if another socket has it. */
async function listenOn(name: string): Promise<(() => Promise<void>) | undefined> {
  const server = createServer((socket) => socket.destroy());
  try {
    await listen(server, name);
  } catch (error) {
    if (isErrno(error, "EADDRINUSE")) return undefined;
    throw error;
  }
  server.unref();
  return () => closeServer(server);
}

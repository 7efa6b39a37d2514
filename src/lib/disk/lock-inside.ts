/**
 * A lock inside the directory: a Unix socket on which the owning process listens. It is visible to
 * every process on the machine that can see the files, including processes in other containers. The
 * socket refuses connections once its process has exited for any reason.
 *
 * A process publishes its socket before it looks for other sockets. If two processes start
 * concurrently, at least one therefore sees the other. If both do, both fail.
 */
import { constants } from "node:fs";
import { open, readdir, realpath } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as wait } from "node:timers/promises";
import { OracleError } from "../base/errors.ts";
import type { DirectoryLock, Enqueue } from "./disk.ts";
import {
  CHECK_EVERY_MS,
  LockSocket,
  parseBootId,
  probe,
  readBootId,
  removeSocket,
} from "./lock-socket.ts";

/** A process stops writing within this time after its socket is removed, in ms. */
const STOPPED_AFTER_MS = 3 * CHECK_EVERY_MS;

/**
 * Locks a directory against all processes on this machine that use the same protocol. On a file
 * system that does not support sockets, it only detects other owners.
 *
 * If several machines share the directory, their sockets refuse connections from this machine
 * whether or not they are in use. The last process that begins writing therefore wins: it removes
 * the other sockets, and reads the directory only after their owners have had time to notice.
 * @throws OracleError TSO_LOCKED if another process holds the lock or is trying to acquire it.
 */
export async function lockInside(directory: string, enqueue?: Enqueue): Promise<DirectoryLock> {
  const path = await realpath(directory);
  const boot = await readBootId();
  return withShortPath(path, async (place) => {
    const own = await LockSocket.publish({ path, place, boot }, enqueue === undefined);
    try {
      const elsewhere = await findOthers({ path, place, boot, own: own.name });
      return {
        get failure() {
          return own.failure;
        },
        warnings: [...own.warnings, ...(elsewhere.length > 0 ? [usedElsewhere(path)] : [])],
        release: () => own.release(),
        beginWriting: async () => {
          const run = enqueue ?? ((operation) => operation());
          own.watch(run);
          for (const name of elsewhere) await run(() => removeSocket(join(path, name)));
          if (elsewhere.length > 0) await wait(STOPPED_AFTER_MS);
          if (own.failure !== undefined) throw own.failure; // both processes started simultaneously
        },
      };
    } catch (error) {
      await own.release();
      throw error;
    }
  });
}

/** Removes the sockets of exited processes, so that the directory can be deleted. */
export async function removeDeadLocks(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter((name) => parseBootId(name) !== undefined);
  if (names.length === 0) return;
  await withShortPath(directory, async (place) => {
    for (const name of names) {
      if ((await probe(join(place, name))) === "refuses") await removeSocket(join(place, name));
    }
  });
}

/** Whether a process on this machine listens on a socket in the directory. Changes nothing. */
export async function isLockedInside(directory: string): Promise<boolean> {
  const names = (await readdir(directory)).filter((name) => parseBootId(name) !== undefined);
  const answers = await withShortPath(directory, (place) =>
    Promise.all(names.map((name) => probe(join(place, name)))),
  );
  return answers.includes("answers");
}

/** A socket path is limited to 107 bytes, and the directory's path may be longer. */
async function withShortPath<T>(directory: string, use: (place: string) => Promise<T>): Promise<T> {
  const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    return await use(`/proc/self/fd/${handle.fd}`);
  } finally {
    await handle.close();
  }
}

interface Search {
  readonly path: string;
  readonly place: string;
  readonly boot: string;
  readonly own: string | undefined;
}

/**
 * Removes the sockets of processes that have exited.
 * @returns The sockets from other machines, or from earlier boots of this machine.
 * @throws OracleError TSO_LOCKED if a socket accepts a connection.
 */
async function findOthers({ path, place, boot, own }: Search): Promise<readonly string[]> {
  const elsewhere: string[] = [];
  for (const name of await readdir(place)) {
    const itsBoot = parseBootId(name);
    if (itsBoot === undefined || name === own) continue;
    const answer = await probe(join(place, name));
    // If this process could not create a socket either, an unclear result proves nothing.
    if (answer === "answers" || (answer === "unclear" && own !== undefined)) {
      throw new OracleError(
        "TSO_LOCKED",
        `${path} is in use by another process, possibly in another container, which is listening on the socket ${name}. ` +
          "Stop that process first, or use a separate directory",
      );
    }
    if (answer === "refuses" && itsBoot === boot) await removeSocket(join(place, name));
    else if (answer === "refuses") elsewhere.push(name);
  }
  return elsewhere;
}

function usedElsewhere(path: string): string {
  return (
    `the last process that used ${path} did not close it, and ran on another machine or before this machine was restarted. ` +
    `Any server that is still using it was given ${STOPPED_AFTER_MS / 1_000} s to detect this server and stop. Make sure that no such server is running, because both would grant the same values`
  );
}

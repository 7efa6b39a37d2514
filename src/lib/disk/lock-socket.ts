/** The socket that marks a directory as in use by a process. See `lock-inside.ts`. */
import { randomBytes } from "node:crypto";
import { unlinkSync } from "node:fs";
import { chmod, readdir, readFile, rename, unlink } from "node:fs/promises";
import { connect, createServer, type Server } from "node:net";
import { basename, dirname, join } from "node:path";
import { isError, OracleError } from "../base/errors.ts";
import { type Enqueue, isErrno } from "./disk.ts";

/**
 * The socket name starts with the machine's boot ID. Releases that predate these sockets treat them
 * as unfinished segments and delete them on open, so a socket left by a killed process does not
 * prevent a downgrade.
 */
const NAME = /^wal-ff([0-9a-f]{6})[0-9a-f]{8}\.tmp$/;
/** The interval at which a process checks that its socket still exists, in ms. */
export const CHECK_EVERY_MS = 1_000;
/** Another process rarely removes a new socket, but a file system may lose it on every attempt. */
const ATTEMPTS = 5;

/** The sockets to remove if this process exits without releasing them. */
const held = new Set<string>();

/** Returns the boot ID in a lock socket's name, or undefined for any other file name. */
export function parseBootId(name: string): string | undefined {
  return NAME.exec(name)?.[1];
}

/**
 * Returns an ID that differs between machines and boots, but not between containers. If the
 * kernel's ID is hidden, the result is random, so that every process counts as another machine.
 */
export async function readBootId(): Promise<string> {
  const id = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => "");
  return /^[0-9a-f]{6}/.exec(id)?.[0] ?? randomBytes(3).toString("hex");
}

export interface SocketPlace {
  /** The directory, without symbolic links. */
  readonly path: string;
  /** A short path to the directory, valid only while the lock is being acquired. */
  readonly place: string;
  readonly boot: string;
}

export class LockSocket {
  /** Undefined if the file system does not support sockets. */
  readonly name: string | undefined;
  readonly warnings: readonly string[];
  readonly #path: string;
  readonly #server: Server | undefined;
  #failure: OracleError | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isReleased = false;

  private constructor(path: string, server: Server | undefined, found: Found) {
    this.name = found.name;
    this.warnings = found.warnings;
    this.#path = join(path, found.name ?? "");
    this.#server = server;
  }

  /** Listens before it publishes the name, as other processes remove unresponsive sockets. */
  static async publish(
    { path, place, boot }: SocketPlace,
    isRemovedAtExit = true,
  ): Promise<LockSocket> {
    for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
      const server = createServer((socket) => socket.destroy());
      const unfinished = newName(boot);
      const name = newName(boot);
      try {
        await listen(server, join(place, unfinished));
        server.unref();
        // Every user with access to the directory must be able to connect. Otherwise, a stale socket
        // that root owns would lock the service out. Some file systems do not support modes.
        await chmod(join(place, unfinished), 0o666).catch(() => undefined);
        await rename(join(place, unfinished), join(place, name));
      } catch (error) {
        await closeServer(server);
        if (isErrno(error, "ENOENT")) continue; // another process removed the socket
        return LockSocket.#withoutSocket(path, reasonOf(error));
      }
      // Some network file systems create the socket file but do not support connecting to it.
      if ((await probe(join(place, name))) !== "answers") {
        await removeSocket(join(place, name));
        await closeServer(server);
        return LockSocket.#withoutSocket(path, "it does not accept connections");
      }
      if (isRemovedAtExit) {
        if (held.size === 0) process.once("exit", removeHeld);
        held.add(join(path, name));
      }
      return new LockSocket(path, server, { name, warnings: [] });
    }
    return LockSocket.#withoutSocket(path, "the socket file keeps disappearing");
  }

  static #withoutSocket(path: string, reason: string): LockSocket {
    const warning =
      `cannot use a lock socket in ${path} (${reason}): this process cannot detect another process that uses the directory ` +
      "from a different container or network namespace. Make sure that there is no such process";
    return new LockSocket(path, undefined, { name: undefined, warnings: [warning] });
  }

  /** The reason why the lock was lost, if it was. */
  get failure(): OracleError | undefined {
    return this.#failure;
  }

  /** Starts watching for removal of the socket by another machine or an older release. */
  watch(enqueue: NonNullable<Enqueue>): void {
    if (this.name === undefined || this.#isReleased || this.#failure !== undefined) return;
    this.#timer = setTimeout(() => void this.#check(enqueue), CHECK_EVERY_MS).unref();
  }

  async release(): Promise<void> {
    if (this.#isReleased) return;
    this.#isReleased = true;
    clearTimeout(this.#timer);
    if (this.#server === undefined) return;
    await removeSocket(this.#path);
    held.delete(this.#path);
    if (held.size === 0) process.off("exit", removeHeld);
    await closeServer(this.#server);
  }

  async #check(enqueue: NonNullable<Enqueue>): Promise<void> {
    // Opening a directory forces NFS to query its server. The next write detects a failing disk.
    const names = await enqueue(() => readdir(dirname(this.#path))).catch(() => undefined);
    if (names?.includes(basename(this.#path)) === false && !this.#isReleased) {
      this.#failure = new OracleError(
        "TSO_LOCKED",
        `${this.#path} was removed: a server on another machine, or an older build in another container, uses this directory. Only one may: stop the other before you start this one again`,
      );
    }
    this.watch(enqueue);
  }
}

interface Found {
  readonly name: string | undefined;
  readonly warnings: readonly string[];
}

/**
 * `refuses` means that the socket's process has exited or runs on another machine. `unclear` means
 * that its backlog may be full, a policy may forbid the connection, or this process has run out of
 * file descriptors.
 */
export type Answer = "answers" | "refuses" | "gone" | "unclear";

export function probe(path: string): Promise<Answer> {
  return new Promise((resolve) => {
    const socket = connect({ path });
    socket.once("connect", () => {
      socket.destroy();
      resolve("answers");
    });
    socket.on("error", (error) => {
      if (isErrno(error, "ECONNREFUSED")) resolve("refuses");
      else resolve(isErrno(error, "ENOENT") ? "gone" : "unclear");
    });
  });
}

/** Ignores errors. A leftover socket is harmless, because it refuses all later connections. */
export async function removeSocket(path: string): Promise<void> {
  await unlink(path).catch(() => undefined);
}

function removeHeld(): void {
  for (const path of held) {
    try {
      unlinkSync(path);
    } catch {
      // A leftover socket is harmless; see `removeSocket`.
    }
  }
}

function newName(boot: string): string {
  return `wal-ff${boot}${randomBytes(4).toString("hex")}.tmp`;
}

function reasonOf(error: unknown): string {
  return isError(error) && "code" in error ? String(error.code) : String(error);
}

export function listen(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen({ path, exclusive: true }, () => {
      server.off("error", reject);
      resolve();
    });
  });
}

export function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}

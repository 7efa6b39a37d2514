/** Explains who holds the lock of a directory. The kernel alone decides whether it is held. */
import { readdir, readFile, readlink } from "node:fs/promises";
import { OracleError } from "../base/errors.ts";

export type Holder = "this-process" | "another-process" | "unknown";

const REFUSALS: Readonly<Record<Holder, string>> = {
  "this-process":
    "is already open in this process: close it first, or share the node or driver that has it open. " +
    'If a development server or a bundler loads your module more than once, see "Development servers and bundlers" in docs/guides/application.md',
  "another-process":
    "is in use by another process: stop that process first, or use a separate directory",
  unknown:
    "is in use by another process, or by another thread of this one: stop it first, or use a separate directory",
};

export function createLockedError(directory: string, holder: Holder): OracleError {
  return new OracleError("TSO_LOCKED", `${directory} ${REFUSALS[holder]}`);
}

/**
 * Finds the holder of an abstract socket on Linux. All threads, and all copies of this package,
 * share the descriptors of their process.
 */
export async function findSocketHolder(name: string): Promise<Holder> {
  try {
    // The last two columns are the inode and the name, in which `@` represents a zero byte.
    const ending = ` ${name.replaceAll("\0", "@")}`;
    const sockets = (await readFile("/proc/self/net/unix", "latin1"))
      .split("\n")
      .filter((line) => line.endsWith(ending))
      .map((line) => `socket:[${line.split(" ").at(-2)}]`);
    if (sockets.length === 0) return "unknown";
    for (const fd of await readdir("/proc/self/fd")) {
      const target = await readlink(`/proc/self/fd/${fd}`).catch(() => ""); // closed concurrently
      if (sockets.includes(target)) return "this-process";
    }
    return "another-process";
  } catch {
    return "unknown"; // /proc is missing, or this process may not read it
  }
}

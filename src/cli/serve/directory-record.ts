/**
 * The per-user record of the directories that have served each loopback address. The default
 * directory depends on the working directory, so a start in another folder would otherwise restart
 * the sequences of the same clients.
 *
 * Each pair of an address and a directory has a separate file, so concurrent starts need no lock.
 * The record is only a safeguard: a server starts even if it cannot be read or written.
 */
import { createHash } from "node:crypto";
import { mkdir, readdir, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { isAbsolute, join } from "node:path";
import { checkHostPort, formatHostPort, isWildcardHost } from "../../lib/base/host-port.ts";
import { isLocked } from "../../lib/disk/lock.ts";
import { PRIVATE_DIRECTORY_MODE, PRIVATE_FILE_MODE } from "../../lib/disk/modes.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { hasSegments } from "../../lib/disk/recovery.ts";
import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { readLockedFileDirectory } from "../../oracle/drivers/file.ts";

export interface Entry {
  /** As `normaliseAddresses` spells it. */
  readonly address: string;
  /** An absolute path without symbolic links. */
  readonly directory: string;
  /** Whether the directory is known to have sequences, or to come from `tsoracle init` or `--init`. */
  readonly isEstablished: boolean;
}

/** Why a new oracle must not take a directory's address. It completes "The directory ...". */
type Use = "has sequences" | "is in use by a running server" | "cannot be read";

const ENTRIES_MAX = 64;
const ENTRY_NAME = /^[0-9a-f]{32}\.json$/;

/** Gives the addresses that a local client cannot tell apart one spelling, and omits port 0. */
export function normaliseAddresses(addresses: readonly string[]): readonly string[] {
  return addresses.flatMap((address) => {
    const { host, port } = checkHostPort("the address", address);
    const isOtherLoopback = host.startsWith("127.") && host !== "127.0.0.1";
    const isLocalhost = isWildcardHost(host) || (isLoopbackHost(host) && !isOtherLoopback);
    return port === 0 ? [] : formatHostPort({ host: isLocalhost ? "127.0.0.1" : host, port });
  });
}

/** Returns the entries, newest first. */
export async function readRecord(): Promise<readonly Entry[]> {
  try {
    const folder = locateRecord();
    const names = (await readdir(folder)).filter((name) => ENTRY_NAME.test(name));
    const found = await Promise.all(names.map((name) => readEntry(join(folder, name))));
    return found
      .filter((each) => each !== undefined)
      .sort((a, b) => b.writtenMs - a.writtenMs)
      .map(({ entry }) => entry);
  } catch {
    return [];
  }
}

/** Adds or replaces entries of one directory. Rejects if the record cannot be written. */
export async function writeRecord(entries: readonly Entry[]): Promise<void> {
  for (const entry of entries) {
    await mkdir(locateRecord(), { recursive: true, mode: PRIVATE_DIRECTORY_MODE });
    const path = locateEntry(entry);
    await writeFile(`${path}.tmp`, `${JSON.stringify(entry)}\n`, {
      mode: PRIVATE_FILE_MODE,
      flush: true,
    });
    await rename(`${path}.tmp`, path);
  }
  await trimRecord(entries.map(({ directory }) => directory));
}

/** Returns the first entry whose directory has sequences or a server. */
export async function findUsed(
  entries: readonly Entry[],
): Promise<(Entry & { readonly use: Use }) | undefined> {
  for (const entry of entries) {
    const use = await findUse(entry.directory);
    if (use !== undefined) return { ...entry, use };
  }
  return undefined;
}

/** Reads without the lock, which would make a concurrent start in that directory fail. */
async function findUse(directory: string): Promise<Use | undefined> {
  try {
    if (!(await hasSegments(nodeDisk, directory))) return undefined;
    if (await isLocked(directory)) return "is in use by a running server";
    const { sequenceCount } = await readLockedFileDirectory({ directory });
    return sequenceCount > 0 ? "has sequences" : undefined;
  } catch {
    return "cannot be read"; // It is damaged, has moved to a cluster, or a server is starting.
  }
}

/** Forgets the oldest entries that protect nothing, and others only if that is not enough. */
async function trimRecord(kept: readonly string[]): Promise<void> {
  const entries = await readRecord();
  const excess = Math.max(0, entries.length - ENTRIES_MAX);
  const oldestFirst = entries.filter(({ directory }) => !kept.includes(directory)).reverse();
  const unused: Entry[] = [];
  for (const entry of oldestFirst) {
    if (unused.length === excess) break;
    if ((await findUse(entry.directory)) === undefined) unused.push(entry);
  }
  for (const entry of [...new Set([...unused, ...oldestFirst])].slice(0, excess)) {
    await rm(locateEntry(entry), { force: true });
  }
}

/** Returns `undefined` for a file that is damaged, or that another start has just removed. */
async function readEntry(
  path: string,
): Promise<{ readonly entry: Entry; readonly writtenMs: number } | undefined> {
  try {
    const { address, directory, isEstablished } = JSON.parse(await readFile(path, "utf8"));
    if (typeof address !== "string" || typeof directory !== "string") return undefined;
    const entry = { address, directory, isEstablished: isEstablished === true };
    return { entry, writtenMs: (await stat(path)).mtimeMs };
  } catch {
    return undefined;
  }
}

function locateEntry({ address, directory }: Entry): string {
  const hash = createHash("sha256").update(`${address} ${directory}`).digest("hex");
  return join(locateRecord(), `${hash.slice(0, 32)}.json`);
}

/** A relative path would give each folder a separate record, so it is ignored. */
function locateRecord(): string {
  const configured = process.env["XDG_STATE_HOME"] ?? "";
  const state = isAbsolute(configured) ? configured : join(homedir(), ".local", "state");
  if (!isAbsolute(state)) throw new Error("the user has no home directory");
  return join(state, "tsoracle");
}

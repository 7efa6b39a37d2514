/**
 * Detects that an open file was deleted, moved or replaced by a copy, or that the configured path
 * now leads to a copy. Writes to such a file still succeed, but the next start would not find them,
 * and would grant their values again.
 */
import { dirname, resolve } from "node:path";
import { OracleError } from "../base/errors.ts";
import { type Disk, resolveDirectory } from "./disk.ts";

/** The minimum time between the checks of writes, in ms, which bounds their share of the CPU. */
const CHECK_EVERY_MS = 20;

/** Where the next start will look for the guarded file's directory. */
export interface ConfiguredDirectory {
  /** The absolute path, with the symbolic links that the user's path has. */
  readonly path: string;
  /** Whether a file of this name shows that a directory has data. */
  readonly isData: (name: string) => boolean;
}

export class FileGuard {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #identity: string | undefined;
  readonly #configured: ConfiguredDirectory;
  #checkedAtMs = Number.NEGATIVE_INFINITY;

  private constructor(
    disk: Disk,
    path: string,
    identity: string | undefined,
    configured: ConfiguredDirectory,
  ) {
    this.#disk = disk;
    this.#path = path;
    this.#identity = identity;
    this.#configured = configured;
  }

  /** @param path a file that stays open, so that no other file can receive its identity */
  static async create(
    disk: Disk,
    path: string,
    configured: ConfiguredDirectory,
  ): Promise<FileGuard> {
    const absolute = resolve(path); // The program may change its working directory.
    const identity = await disk.identify?.(absolute);
    if (disk.identify !== undefined && identity === undefined) throw lostFileError(absolute);
    return new FileGuard(disk, absolute, identity, configured);
  }

  /** @throws OracleError TSO_STORAGE if the file is lost, or the configured path leads to a copy. */
  async check(): Promise<void> {
    const identity = await this.#disk.identify?.(this.#path);
    if (identity !== this.#identity) throw lostFileError(this.#path);
    const own = dirname(this.#path);
    const { path } = this.#configured;
    if (path === own) return;
    // During a deploy, the path can be missing or unreadable. No node could start on a copy there.
    const copy = await this.#findCopy(own).catch(() => undefined);
    if (copy === undefined) return;
    throw new OracleError(
      "TSO_STORAGE",
      `${path} now leads to other data, in ${copy}. A start on a copy can grant values twice. The current data is intact in ${own}: make the path lead there again, and then start the node`,
    );
  }

  /** Awaits a write. If a check is due, it runs concurrently, so that it adds no latency. */
  checkDuring(write: Promise<unknown>): Promise<unknown> {
    if (this.#identity === undefined) return write;
    const nowMs = performance.now();
    if (nowMs - this.#checkedAtMs < CHECK_EVERY_MS) return write;
    this.#checkedAtMs = nowMs;
    const checked = this.check();
    // The file must not be closed while the write is in flight, even if the check has failed.
    return Promise.allSettled([checked, write]).then(() => Promise.all([checked, write]));
  }

  /** Returns the directory that the configured path leads to, if it is another one and has data. */
  async #findCopy(own: string): Promise<string | undefined> {
    const disk = this.#disk;
    const found = await resolveDirectory(disk, this.#configured.path);
    if (found === own || !(await disk.list(found)).some(this.#configured.isData)) return undefined;
    // A mount, or a link that has just been created, can give one directory two paths.
    const identity = await disk.identify?.(found);
    return identity === undefined || identity === (await disk.identify?.(own)) ? undefined : found;
  }
}

function lostFileError(path: string): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `${path} was moved, replaced or deleted while it was in use. If its directory was only renamed, start the node there. A copy, or a move to another volume, can lack the last writes and grant values twice: treat the disk as lost (docs/operations/recovery.md)`,
  );
}

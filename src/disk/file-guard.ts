/**
 * Detects that an open file was deleted, moved or replaced by a copy. Writes to such a file still
 * succeed, but the next start would not find them, and would grant their values again.
 */
import { resolve } from "node:path";
import { OracleError } from "../base/errors.ts";
import type { Disk } from "./disk.ts";

/** The minimum time between the checks of writes, in ms, which bounds their share of the CPU. */
const CHECK_EVERY_MS = 20;

export class FileGuard {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #identity: string | undefined;
  #checkedAtMs = Number.NEGATIVE_INFINITY;

  private constructor(disk: Disk, path: string, identity: string | undefined) {
    this.#disk = disk;
    this.#path = path;
    this.#identity = identity;
  }

  /** @param path a file that stays open, so that no other file can receive its identity */
  static async create(disk: Disk, path: string): Promise<FileGuard> {
    const absolute = resolve(path); // The program may change its working directory.
    const identity = await disk.identify?.(absolute);
    if (disk.identify !== undefined && identity === undefined) throw lostFileError(absolute);
    return new FileGuard(disk, absolute, identity);
  }

  /** @throws OracleError TSO_STORAGE unless the path still leads to the same file. */
  async check(): Promise<void> {
    const identity = await this.#disk.identify?.(this.#path);
    if (identity !== this.#identity) throw lostFileError(this.#path);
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
}

function lostFileError(path: string): OracleError {
  return new OracleError(
    "TSO_STORAGE",
    `${path} was moved, replaced or deleted while it was in use. If its directory was only renamed, start the node there. A copy, or a move to another volume, can lack the last writes and grant values twice: treat the disk as lost (docs/operations/recovery.md)`,
  );
}

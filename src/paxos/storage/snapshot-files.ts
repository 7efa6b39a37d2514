/**
 * Snapshots in a directory. Each has a `.data` file with its bytes and a `.meta` file that
 * describes them. The `.meta` file is created after the bytes are flushed, by a link, so a snapshot
 * exists either completely or not at all.
 */
import { createHash, type Hash } from "node:crypto";
import { join } from "node:path";
import { OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { type Disk, type DiskFile, isErrno, type RemoveOptions } from "../../disk/disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import type { SnapshotMeta } from "../core/model/snapshot.ts";
import type { NewSnapshot, SnapshotSink } from "./log-storage.ts";
import {
  dataPath,
  encodeMeta,
  hashOf,
  metaPath,
  type Progress,
  readMetas,
  UNREADABLE,
  unlessUnreadable,
} from "./snapshot-metas.ts";

/**
 * A snapshot is flushed each time this many more bytes were written: a flush of the log may have to
 * wait for them.
 */
const FLUSH_BYTES = 4 * 1024 * 1024;

export class SnapshotFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  #usable: SnapshotMeta[] = [];
  /** Ids of those whose `.meta` file the disk could not read. They stay until there is another. */
  #unreadable: readonly string[] = [];
  /** Snapshots that are neither finished nor discarded, by id. */
  readonly #staged = new Map<string, StagedSnapshot>();
  /** Reads under way, which must not find their file shortened. */
  #reads = 0;

  private constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /**
   * Finds the snapshots with a valid `.meta` file and a `.data` file, without reading their bytes;
   * deletes the files of all others. A damaged snapshot is no reason to refuse the directory: votes
   * do not depend on it, and a peer can send another. One that the disk cannot read is kept for
   * now: the next start may be able to read it.
   * @returns `unusable`: why snapshots are not used, in sentences.
   */
  static async open(
    disk: Disk,
    directory: string,
  ): Promise<{ readonly files: SnapshotFiles; readonly unusable: readonly string[] }> {
    await disk.makeDirectory(directory);
    const files = new SnapshotFiles(disk, directory);
    const { usable, unusable, unreadable, leftovers } = await readMetas(disk, directory);
    for (const name of leftovers) await disk.remove(join(directory, name));
    files.#usable = [...usable];
    files.#unreadable = unreadable;
    return { files, unusable };
  }

  /** Finds what `open` would, and checks every byte of it. Changes nothing. */
  static async inspect(
    disk: Disk,
    directory: string,
    onProgress?: Progress,
  ): Promise<{ readonly usable: readonly SnapshotMeta[]; readonly unusable: readonly string[] }> {
    const { usable, unusable } = await readMetas(disk, directory);
    const bad = [...unusable];
    const good: SnapshotMeta[] = [];
    for (const meta of usable) {
      const path = dataPath(directory, meta.id);
      const sha256 = await unlessUnreadable(hashOf(disk, path, meta.bytes, onProgress));
      if (sha256 === meta.sha256) good.push(meta);
      else
        bad.push(`${path}: ${sha256 === undefined ? UNREADABLE : "its checksum does not match"}`);
    }
    return { usable: good, unusable: bad };
  }

  list(): readonly SnapshotMeta[] {
    return this.#usable;
  }

  async stage(id: string): Promise<SnapshotSink> {
    if (!/^[0-9a-f]{32}$/.test(id))
      throw new OracleError(
        "TSO_INVALID_ARGUMENT",
        `the id of a snapshot is 32 hex digits, and not "${id}"`,
      );
    if (this.#usable.some((meta) => meta.id === id))
      throw new OracleError("TSO_INVALID_ARGUMENT", `snapshot ${id} is there already`);
    return guardStorage(this.#directory, async () => {
      await this.#staged.get(id)?.discard();
      await this.#remove(dataPath(this.#directory, id));
      const file = await this.#disk.create(dataPath(this.#directory, id));
      const staged = new StagedSnapshot(id, file, {
        guard: (use) => guardStorage(this.#directory, use),
        finish: (meta) => this.#finish(meta),
        remove: () => {
          this.#staged.delete(id);
          return this.#remove(dataPath(this.#directory, id));
        },
      });
      this.#staged.set(id, staged);
      return staged;
    });
  }

  async read(id: string, position: number, length: number, into?: Uint8Array): Promise<Uint8Array> {
    const meta = this.#usable.find((each) => each.id === id);
    if (meta === undefined)
      throw new OracleError("TSO_INVALID_ARGUMENT", `there is no snapshot ${id}`);
    const wanted = Math.max(0, Math.min(length, meta.bytes - position));
    this.#reads += 1;
    try {
      return await guardStorage(this.#directory, () =>
        this.#disk.readPart(dataPath(this.#directory, id), position, wanted, into),
      );
    } finally {
      this.#reads -= 1;
    }
  }

  /** Deletes the `.meta` file first: after a crash, `open` deletes a `.data` file without one. */
  async drop(id: string): Promise<void> {
    this.#usable = this.#usable.filter((meta) => meta.id !== id);
    await guardStorage(this.#directory, async () => {
      await this.#remove(metaPath(this.#directory, id));
      await this.#remove(dataPath(this.#directory, id), { gradually: this.#reads === 0 });
    });
  }

  /** Closes the files of snapshots that were not finished. The next `open` deletes them. */
  async close(): Promise<void> {
    for (const staged of this.#staged.values()) await staged.close();
    this.#staged.clear();
  }

  async #finish(meta: SnapshotMeta): Promise<void> {
    this.#staged.delete(meta.id);
    const unfinished = `${metaPath(this.#directory, meta.id)}.tmp`;
    await this.#remove(unfinished);
    const file = await this.#disk.create(unfinished);
    try {
      await file.write(encodeMeta(meta), 0);
      await file.datasync();
    } finally {
      await file.close();
    }
    await this.#disk.link(unfinished, metaPath(this.#directory, meta.id));
    await this.#disk.remove(unfinished);
    await this.#disk.syncDirectory(this.#directory);
    this.#usable = [...this.#usable, meta].sort((a, b) => a.slot - b.slot);
    // a disk that cannot do that has the new one all the same
    for (const id of this.#unreadable) await this.drop(id).catch(() => undefined);
    this.#unreadable = [];
  }

  async #remove(path: string, options?: RemoveOptions): Promise<void> {
    await this.#disk.remove(path, options).catch((error: unknown) => {
      if (!isErrno(error, "ENOENT")) throw error;
    });
  }
}

/** What a staged snapshot needs from its `SnapshotFiles`. */
interface StagingDirectory {
  guard<T>(use: () => Promise<T>): Promise<T>;
  finish(meta: SnapshotMeta): Promise<void>;
  remove(): Promise<void>;
}

class StagedSnapshot implements SnapshotSink {
  readonly #id: string;
  readonly #file: DiskFile;
  readonly #directory: StagingDirectory;
  readonly #hash: Hash = createHash("sha256");
  #bytes = 0;
  /** How many of the bytes are flushed. */
  #flushed = 0;
  /** Finished or discarded. */
  #hasEnded = false;

  constructor(id: string, file: DiskFile, directory: StagingDirectory) {
    this.#id = id;
    this.#file = file;
    this.#directory = directory;
  }

  async write(chunk: Uint8Array): Promise<void> {
    invariant(!this.#hasEnded, "a snapshot is written before it is finished or discarded", {
      id: this.#id,
    });
    const at = this.#bytes;
    this.#bytes += chunk.length;
    this.#hash.update(chunk);
    await this.#directory.guard(async () => {
      await this.#file.write(chunk, at);
      if (this.#bytes - this.#flushed < FLUSH_BYTES) return;
      this.#flushed = this.#bytes;
      await this.#file.datasync();
    });
  }

  async finish(about: SnapshotMeta | NewSnapshot): Promise<SnapshotMeta> {
    invariant(!this.#hasEnded, "a snapshot is finished or discarded once", { id: this.#id });
    const sha256 = this.#hash.digest("hex");
    // a peer's description states the size and checksum that the bytes must have
    const meta = { id: this.#id, bytes: this.#bytes, sha256, ...about };
    invariant(meta.id === this.#id, "a snapshot is finished under its own id", {
      id: this.#id,
      meta: meta.id,
    });
    if (meta.bytes !== this.#bytes || meta.sha256 !== sha256) {
      await this.#drop();
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `snapshot ${meta.id} should have ${meta.bytes} bytes with checksum ${meta.sha256}, but has ${this.#bytes} with ${sha256}`,
      );
    }
    await this.#directory.guard(async () => {
      await this.#file.datasync();
      this.#hasEnded = true;
      await this.#file.close();
      await this.#directory.finish(meta);
    });
    return meta;
  }

  async discard(): Promise<void> {
    if (!this.#hasEnded) await this.#drop();
  }

  /** Keeps the bytes. An error does not matter, because they are not used any more. */
  async close(): Promise<void> {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    await this.#file.close().catch(() => undefined);
  }

  async #drop(): Promise<void> {
    this.#hasEnded = true;
    await this.#directory.guard(async () => {
      await this.#file.close();
      await this.#directory.remove();
    });
  }
}

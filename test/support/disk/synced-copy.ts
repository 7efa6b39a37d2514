/**
 * Wraps a real disk, and maintains a copy that receives only synced data: contents at `datasync`,
 * and names at `syncDirectory`. After the process is killed, the copy shows what a power cut would
 * have left in the worst case.
 */
import { cpSync, rmSync } from "node:fs";
import { link, mkdir, mkdtemp, open, readdir, rm, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import type { Disk, DiskFile } from "../../../src/lib/disk/disk.ts";

/** The copy of a file, which is independent of the file's names. */
interface Copy {
  /** A permanent path that no other process uses. */
  readonly path: string;
  /** The writes that have reached the file, but not yet this copy. */
  unsynced: Written[];
}

interface Written {
  readonly bytes: Uint8Array;
  readonly position: number;
}

function copyOf(directory: string): string {
  return `${directory}.synced`;
}

/** Simulates a power cut by replacing `directory`, which must not be open, with its synced copy. */
export function loseUnsynced(directory: string): void {
  rmSync(directory, { recursive: true, force: true });
  cpSync(copyOf(directory), directory, { recursive: true });
}

/** Wraps `disk` to maintain a synced copy of `directory`. */
export function withSyncedCopy(disk: Disk, directory: string): Disk {
  const inCopy = (path: string): string => join(copyOf(directory), relative(directory, path));
  const isCopied = (path: string): boolean => !relative(directory, path).startsWith("..");
  /**
   * The files that this process has created, opened or named. `current` is keyed by their present
   * names, and `synced` by their names in the copy.
   */
  const current = new Map<string, Copy>();
  const synced = new Map<string, Copy>();
  let files: Promise<string> | undefined;
  let made = 0;

  const newName = async (): Promise<string> => {
    files ??= mkdtemp(`${copyOf(directory)}-files-`);
    made += 1;
    return join(await files, String(made));
  };
  const make = async (path: string): Promise<Copy> => {
    const copy: Copy = { path: await newName(), unsynced: [] };
    await writeFile(copy.path, "");
    current.set(path, copy);
    return copy;
  };
  const find = async (path: string): Promise<Copy> => {
    const known = current.get(path);
    if (known !== undefined) return known;
    const copy: Copy = { path: await newName(), unsynced: [] };
    await link(inCopy(path), copy.path);
    current.set(path, copy);
    synced.set(path, copy);
    return copy;
  };
  const copied = (file: DiskFile, copy: Copy): DiskFile => ({
    write: async (bytes, position) => {
      const written = { bytes: new Uint8Array(bytes), position };
      await file.write(bytes, position);
      copy.unsynced.push(written);
    },
    datasync: async () => {
      const { unsynced } = copy;
      copy.unsynced = [];
      await file.datasync();
      await writeAll(copy.path, unsynced);
    },
    close: () => file.close(),
  });

  return {
    ...disk,
    makeDirectory: async (path) => {
      await disk.makeDirectory(path);
      if (isCopied(path)) await mkdir(inCopy(path), { recursive: true });
    },
    create: async (path) => copied(await disk.create(path), await make(path)),
    createDurable: async (path) => {
      const file = await disk.createDurable(path);
      const copy = await make(path);
      return {
        write: async (bytes, position) => {
          await file.write(bytes, position);
          await writeAll(copy.path, [{ bytes, position }]);
        },
        close: () => file.close(),
      };
    },
    open: async (path) => copied(await disk.open(path), await find(path)),
    link: async (from, to) => {
      await disk.link(from, to);
      current.set(to, await find(from));
    },
    remove: async (path) => {
      await disk.remove(path);
      current.delete(path);
    },
    syncDirectory: async (path) => {
      if (!isCopied(path)) return disk.syncDirectory(path);
      const names = new Set(await readdir(path));
      const copies = [...names].map(
        (name) => [join(path, name), current.get(join(path, name))] as const,
      );
      await disk.syncDirectory(path);
      for (const [name, copy] of copies) {
        if (copy === undefined || copy === synced.get(name)) continue;
        await rm(inCopy(name), { force: true });
        await link(copy.path, inCopy(name));
        synced.set(name, copy);
      }
      for (const name of await readdir(inCopy(path))) {
        if (!names.has(name)) await rm(join(inCopy(path), name));
      }
    },
  };
}

async function writeAll(path: string, writes: readonly Written[]): Promise<void> {
  const file = await open(path, "r+");
  try {
    for (const { bytes, position } of writes) await file.write(bytes, 0, bytes.length, position);
  } finally {
    await file.close();
  }
}

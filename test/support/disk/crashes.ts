/** Processes that die at a chosen operation of a disk. */
import type { DirectoryLock, Disk, DiskFile } from "../../../src/lib/disk/disk.ts";
import { DiskCrashed, type FaultyDisk } from "../../../src/testing/faulty-disk.ts";

/**
 * The operation at which a process crashes, counted from 1. With `before`, the operation has no
 * effect. With `after`, it takes effect, but the process never sees the result.
 */
export interface CrashPoint {
  readonly operation: number;
  readonly when: "before" | "after";
}

/**
 * Returns the disk of a process that crashes at the given point. Afterwards, `faulty.powerCut` or
 * `faulty.kill` returns the disk that the next process finds.
 */
export function crashingDisk(faulty: FaultyDisk, { operation, when }: CrashPoint): Disk {
  if (when === "before") {
    faulty.before = ({ number }) => {
      if (number === operation) faulty.kill();
    };
    return faulty;
  }
  return observedDisk(faulty, () => {
    if (faulty.operations < operation) return;
    faulty.kill();
    throw new DiskCrashed(`after operation ${operation}`);
  });
}

/**
 * Wraps a disk to call `done` after each successful operation. If `done` throws, the operation
 * rejects with that error.
 */
function observedDisk(disk: Disk, done: () => void): Disk {
  const observed = async <T>(operation: Promise<T>): Promise<T> => {
    const result = await operation;
    done();
    return result;
  };
  const observedFile = async (file: DiskFile): Promise<DiskFile> => ({
    write: (bytes, position) => observed(file.write(bytes, position)),
    datasync: () => observed(file.datasync()),
    close: () => observed(file.close()),
  });
  return {
    makeDirectory: (path) => observed(disk.makeDirectory(path)),
    list: (directory) => observed(disk.list(directory)),
    read: (path) => observed(disk.read(path)),
    readPart: (path, position, length) => observed(disk.readPart(path, position, length)),
    freeBytes: (directory) => disk.freeBytes(directory),
    create: async (path) => observedFile(await observed(disk.create(path))),
    createDurable: async (path) => {
      const file = await observed(disk.createDurable(path));
      return {
        write: (bytes, position) => observed(file.write(bytes, position)),
        close: () => observed(file.close()),
      };
    },
    open: async (path) => observedFile(await observed(disk.open(path))),
    link: (from, to) => observed(disk.link(from, to)),
    remove: (path) => observed(disk.remove(path)),
    syncDirectory: (path) => observed(disk.syncDirectory(path)),
    lock: (directory) => observed(disk.lock(directory)),
  };
}

/** A disk on which no process sees another's lock, as from another network namespace. */
export function withoutLock(disk: Disk): Disk {
  const lock: DirectoryLock = { release: async () => undefined };
  return { ...observedDisk(disk, () => undefined), lock: async () => lock };
}

/** Whether the error, or one of its causes, is a simulated crash. */
export function isCrash(error: unknown): boolean {
  return error instanceof DiskCrashed || (error instanceof Error && isCrash(error.cause));
}

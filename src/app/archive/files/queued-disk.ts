/**
 * Runs the file operations of a node's archives one at a time. A hung volume then holds one of
 * libuv's threads, and leaves the others to the log.
 */
import type { DirectoryLock, DiskFile, ReplacingDisk } from "../../../lib/disk/disk.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import type { PeerTimers } from "../../../lib/platform/timers.ts";
import { unblockExit } from "../../process/blocked-exit.ts";

/** The time after which an operation counts as hung. */
export const HUNG_MS = 8_000;
/** The time after which an exit no longer waits for an operation. */
const EXIT_WAIT_MS = 2_000;

export interface QueuedDisk extends ReplacingDisk {
  /** The path of the operation in flight, once that has taken `HUNG_MS`. */
  readonly hungPath: string | undefined;
}

/** Wraps a disk. Each caller awaits its operation, so the number of callers bounds the queue. */
export function createQueuedDisk(disk: ReplacingDisk, timers: PeerTimers): QueuedDisk {
  let last: Promise<unknown> = Promise.resolve();
  let inFlight: { readonly path: string; readonly since: number } | undefined;

  function enqueue<T>(path: string, operation: () => Promise<T>): Promise<T> {
    const result = last.then(async () => {
      inFlight = { path, since: timers.now() };
      const forgetExit = disk === nodeDisk ? unblockExit(path, EXIT_WAIT_MS) : undefined;
      try {
        return await operation();
      } finally {
        inFlight = undefined;
        forgetExit?.();
      }
    });
    last = result.then(ignore, ignore);
    return result;
  }

  async function openFile(path: string, open: () => Promise<DiskFile>): Promise<DiskFile> {
    const file = await enqueue(path, open);
    return {
      write: (bytes, position) => enqueue(path, () => file.write(bytes, position)),
      datasync: () => enqueue(path, () => file.datasync()),
      close: () => enqueue(path, () => file.close()),
    };
  }

  async function lock(path: string): Promise<DirectoryLock> {
    const held = await enqueue(path, () =>
      disk.lock(path, (operation) => enqueue(path, operation)),
    );
    return {
      get failure() {
        return held.failure;
      },
      warnings: held.warnings,
      beginWriting: async () => held.beginWriting?.(),
      release: () => enqueue(path, () => held.release()),
    };
  }

  return {
    get hungPath() {
      return inFlight && timers.now() - inFlight.since >= HUNG_MS ? inFlight.path : undefined;
    },
    lock,
    create: (path) => openFile(path, () => disk.create(path)),
    open: (path) => openFile(path, () => disk.open(path)),
    createDurable: async (path) => {
      const file = await enqueue(path, () => disk.createDurable(path));
      return {
        write: (bytes, position) => enqueue(path, () => file.write(bytes, position)),
        close: () => enqueue(path, () => file.close()),
      };
    },
    makeDirectory: (path, options) => enqueue(path, () => disk.makeDirectory(path, options)),
    closeFilesToOthers: (path) => enqueue(path, async () => disk.closeFilesToOthers?.(path)),
    list: (path) => enqueue(path, () => disk.list(path)),
    read: (path) => enqueue(path, () => disk.read(path)),
    readPart: (path, ...part) => enqueue(path, () => disk.readPart(path, ...part)),
    freeBytes: (path) => enqueue(path, () => disk.freeBytes(path)),
    link: (from, to) => enqueue(to, () => disk.link(from, to)),
    rename: (from, to) => enqueue(to, () => disk.rename(from, to)),
    remove: (path, options) => enqueue(path, () => disk.remove(path, options)),
    removeDirectory: (path) => enqueue(path, () => disk.removeDirectory(path)),
    syncDirectory: (path) => enqueue(path, () => disk.syncDirectory(path)),
  };
}

/** Returns the problem of a hung volume, if there is one. */
export function describeHang({ hungPath }: QueuedDisk): string | undefined {
  return (
    hungPath &&
    `the archive's volume has not answered an operation on ${hungPath} for ${HUNG_MS / 1_000} s. Check the mount and its server`
  );
}

function ignore(): void {
  // The caller of an operation receives its result.
}

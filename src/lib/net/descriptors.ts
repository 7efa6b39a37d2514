/** Reports how many file descriptors this process has open and may open. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { isError } from "../base/errors.ts";

export interface DescriptorRoom {
  /** Maximum number of open descriptors for this process. */
  readonly limit: number;
  /** Number of descriptors that are open now. */
  readonly open: number;
}

const DIRECTORY = "/proc/self/fd";
/** How often a `DescriptorWatch` lists the descriptors if the kernel does not count them. */
const RECOUNT_MS = 30_000;

/** Read once, since reading the file needs a free descriptor. */
let limit: number | undefined;

/**
 * Returns the limit and the current count, or `undefined` on systems other than Linux. Before Linux
 * 6.2, a call takes about 1 ms per 1,000 open descriptors, so use a `DescriptorWatch` for polling.
 */
export function descriptorRoom(directory = DIRECTORY): DescriptorRoom | undefined {
  try {
    limit ??= openFilesLimit(readFileSync("/proc/self/limits", "latin1"));
    if (limit === undefined) return undefined;
    const open = readKernelCount(directory);
    return { limit, open: open > 0 ? open : countListed(readdirSync(directory)) };
  } catch (error) {
    return roomAfter(error);
  }
}

/**
 * Caches descriptor usage for a reader that polls every few seconds. Before Linux 6.2, the result
 * can be 30 s old, because even a background listing briefly blocks the event loop.
 */
export class DescriptorWatch {
  readonly #directory: string;
  #room: DescriptorRoom | undefined;
  #recountAtMs = 0;

  constructor(directory = DIRECTORY) {
    this.#directory = directory;
  }

  read(): DescriptorRoom | undefined {
    if (this.#room === undefined || readKernelCount(this.#directory) > 0) {
      this.#room = descriptorRoom(this.#directory);
      this.#recountAtMs = performance.now() + RECOUNT_MS;
    } else if (performance.now() >= this.#recountAtMs) {
      void this.#recount(this.#room);
    }
    return this.#room;
  }

  async #recount(last: DescriptorRoom): Promise<void> {
    this.#recountAtMs = Number.POSITIVE_INFINITY; // one listing at a time, even if a disk hangs
    try {
      this.#room = { ...last, open: countListed(await readdir(this.#directory)) };
    } catch (error) {
      this.#room = roomAfter(error) ?? last;
    }
    this.#recountAtMs = performance.now() + RECOUNT_MS;
  }
}

/** Returns the kernel's count of open descriptors, or 0 before Linux 6.2, which lacks it. */
function readKernelCount(directory: string): number {
  try {
    return statSync(directory).size;
  } catch {
    return 0;
  }
}

/** Counts a listing, excluding the descriptor that was used to read the directory. */
function countListed(names: readonly string[]): number {
  return names.length - 1;
}

function roomAfter(error: unknown): DescriptorRoom | undefined {
  const isFull = isError(error) && "code" in error && error.code === "EMFILE";
  return isFull && limit !== undefined ? { limit, open: limit } : undefined;
}

/** Parses the soft limit on open files from the contents of `/proc/<pid>/limits`. */
export function openFilesLimit(limits: string): number | undefined {
  const [, soft] = /^Max open files +(\d+|unlimited) /m.exec(limits) ?? [];
  if (soft === undefined) return undefined;
  return soft === "unlimited" ? Number.POSITIVE_INFINITY : Number(soft);
}

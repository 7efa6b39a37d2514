/** Derives V8's limit for long-lived objects. V8 reports only the sum of both generations. */
import { totalmem } from "node:os";
import v8 from "node:v8";
import { type ResourceLimits, resourceLimits } from "node:worker_threads";
import type { MemoryLimit } from "./cgroup.ts";

/** The settings that determine the heap of a thread. */
export interface HeapSettings {
  /** The limit of both generations together. */
  readonly totalBytes: number;
  /** Node's options, in the order in which it reads them. */
  readonly flags: string;
  /** The memory to which `--max-old-space-size-percentage` refers. */
  readonly memoryBytes: number;
  /** The limits of this worker thread, which are empty in the main thread. */
  readonly worker: ResourceLimits;
}

const MIB = 1024 * 1024;

export function readHeapSettings(): HeapSettings {
  return {
    totalBytes: v8.getHeapStatistics().heap_size_limit,
    flags: [process.env["NODE_OPTIONS"], ...process.execArgv].join(" "),
    memoryBytes: Math.min(totalmem(), process.constrainedMemory?.() || Number.POSITIVE_INFINITY),
    worker: resourceLimits ?? {},
  };
}

/**
 * Returns the limit of the old generation. The percentage overrides the size, and both override the
 * `resourceLimits` of a worker.
 */
export function findOldSpaceLimit(settings: HeapSettings): MemoryLimit {
  const { totalBytes, flags, memoryBytes, worker } = settings;
  const percent = findFlag(flags, "max-old-space-size-percentage");
  const mib = findFlag(flags, "max-old-space-size");
  const flagged = [
    {
      bytes: Math.floor((memoryBytes * percent) / 100 / MIB) * MIB,
      source: `--max-old-space-size-percentage=${percent}`,
    },
    { bytes: mib * MIB, source: `--max-old-space-size=${mib}` },
    // A value above the total is not in effect: a program can set NODE_OPTIONS for its children.
  ].find(({ bytes }) => bytes > 0 && bytes <= totalBytes);
  if (flagged !== undefined) return flagged;
  const bytes = totalBytes - estimateYoungBytes(settings);
  const workerBytes = (worker.maxOldGenerationSizeMb ?? Number.POSITIVE_INFINITY) * MIB;
  if (workerBytes <= bytes) return { bytes: workerBytes, source: "the worker's resourceLimits" };
  return { bytes, source: "V8's heap limit" };
}

/**
 * Estimates the size of the young generation. It consists of three semi-spaces, whose size V8
 * rounds up to a power of two.
 */
function estimateYoungBytes({ totalBytes, flags, worker }: HeapSettings): number {
  const semiSpaceMib = findFlag(flags, "max-semi-space-size");
  const flaggedBytes = 3 * 2 ** Math.ceil(Math.log2(semiSpaceMib)) * MIB;
  if (flaggedBytes > 0 && flaggedBytes < totalBytes) return flaggedBytes;
  // A worker reports its default size even if --max-heap-size has reduced it.
  const workerBytes = (worker.maxYoungGenerationSizeMb ?? Number.POSITIVE_INFINITY) * MIB;
  if (workerBytes < totalBytes) return workerBytes;
  // A default semi-space has at most 64 MiB, and at most 1/32 of the old generation.
  return Math.min(192 * MIB, Math.max(48 * MIB, Math.ceil((3 * totalBytes) / 35)));
}

/** Returns the last value of a numeric flag, or 0 if it is absent. */
function findFlag(flags: string, name: string): number {
  const pattern = new RegExp(`--${name.replaceAll("-", "[-_]")}[= ]"?(\\d*\\.?\\d+)`, "g");
  return Number([...flags.matchAll(pattern)].at(-1)?.[1] ?? 0);
}

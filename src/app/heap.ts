/** Measures the memory that this process has for long-lived objects. All sizes are in bytes. */
import v8 from "node:v8";

const MIB = 1024 * 1024;
/** The part of V8's default heap limit that only short-lived objects can use. */
const YOUNG_BYTES = 48 * MIB;
/** What a process needs outside that heap: the runtime, short-lived objects and the log's buffers. */
const OUTSIDE_BYTES = 192 * MIB;
/** V8 gives up when collections free too little, which can happen from this share of the heap. */
const EXHAUSTED_SHARE = 0.8;
/** Writes may always use this share, because the measured heap includes garbage. */
const WRITE_SHARE_MIN = 1 / 16;
const CACHE_SHARE = 1 / 16;

/** Returns the limit of the heap, or the part of the container's limit that the heap can use. */
export function findHeapLimit(): number {
  const container = process.constrainedMemory?.() || Number.POSITIVE_INFINITY;
  return Math.min(findOldSpaceLimit(), Math.max(container - OUTSIDE_BYTES, container / 2));
}

/** Whether the container leaves room for buffers of the size of the heap. */
export function hasRoomOutsideHeap(): boolean {
  return (
    (process.constrainedMemory?.() || Number.POSITIVE_INFINITY) >
    2 * findHeapLimit() + OUTSIDE_BYTES
  );
}

/** Returns the memory that the writes of one command may use. */
export function findWriteLimit(): number {
  const heap = findHeapLimit();
  const share = Math.max((heap - measureOldSpace()) / 2, WRITE_SHARE_MIN * heap);
  return Math.floor(Math.min(share, 2 ** 31));
}

/** Returns the memory that the log's cache may use. Small entries consist mostly of heap objects. */
export function findCacheLimit(): number {
  return Math.floor(CACHE_SHARE * findHeapLimit());
}

export function isHeapExhausted(limit: number): boolean {
  return measureOldSpace() > EXHAUSTED_SHARE * limit;
}

/** V8 reports only the sum of both generations, and the young one's size depends on its version. */
function findOldSpaceLimit(): number {
  const total = v8.getHeapStatistics().heap_size_limit;
  const flags = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
  const mib = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]);
  return mib > 0 ? Math.min(mib * MIB, total) : total - YOUNG_BYTES;
}

/** V8 limits whole pages, including their gaps, and may promote all young objects together. */
function measureOldSpace(): number {
  try {
    const sizes = v8
      .getHeapSpaceStatistics()
      .map((each) => (each.space_name.startsWith("new_") ? each.space_used_size : each.space_size));
    return sizes.reduce((sum, size) => sum + size, 0);
  } catch {
    return v8.getHeapStatistics().used_heap_size; // Bun and Deno do not list their spaces.
  }
}

/** Measures the memory that this process has for long-lived objects. All sizes are in bytes. */
import v8 from "node:v8";
import { type MemoryLimit, readCgroupLimit } from "./cgroup.ts";
import { findOldSpaceLimit, readHeapSettings } from "./old-space.ts";

const MIB = 1024 * 1024;
/**
 * The memory that a process needs outside the old generation: the runtime, short-lived objects and
 * the log's buffers.
 */
const OUTSIDE_BYTES = 192 * MIB;
/**
 * The share of the heap above which V8 may abort the process, because collections free too little.
 */
const EXHAUSTED_SHARE = 0.8;
/** The share of the heap that writes may always use, because the measured heap includes garbage. */
const WRITE_SHARE_MIN = 1 / 16;
const CACHE_SHARE = 1 / 16;

interface ProcessLimits {
  readonly oldSpace: MemoryLimit;
  readonly container: MemoryLimit;
}

let limits: ProcessLimits | undefined;

/** Returns the limit of the heap, or the part of the container's limit that the heap can use. */
export function findHeapLimit(): MemoryLimit {
  const { oldSpace, container } = findLimits();
  const bytes = Math.max(container.bytes - OUTSIDE_BYTES, container.bytes / 2);
  return bytes < oldSpace.bytes ? { bytes, source: container.source } : oldSpace;
}

/** Whether the container leaves room for buffers of the size of the heap. */
export function hasRoomOutsideHeap(): boolean {
  return findLimits().container.bytes > 2 * findHeapLimit().bytes + OUTSIDE_BYTES;
}

/** Returns the memory that the writes of one command may use. */
export function findWriteLimit(): number {
  const heap = findHeapLimit().bytes;
  const share = Math.max((heap - measureOldSpace()) / 2, WRITE_SHARE_MIN * heap);
  return Math.floor(Math.min(share, 2 ** 31));
}

/**
 * Returns the memory that the log's cache may use. Small entries consist mostly of heap objects.
 */
export function findCacheLimit(): number {
  return Math.floor(CACHE_SHARE * findHeapLimit().bytes);
}

export function isHeapExhausted(limit: number): boolean {
  return measureOldSpace() > EXHAUSTED_SHARE * limit;
}

/** Reads the limits once, because a command can ask for them. */
function findLimits(): ProcessLimits {
  limits ??= {
    oldSpace: findOldSpaceLimit(readHeapSettings()),
    container: readCgroupLimit() ?? {
      bytes: process.constrainedMemory?.() || Number.POSITIVE_INFINITY,
      source: "the container's limit from process.constrainedMemory()",
    },
  };
  return limits;
}

/**
 * Returns the memory that counts towards the old generation's limit. V8 limits whole pages,
 * including their gaps, and may promote all young objects together.
 */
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

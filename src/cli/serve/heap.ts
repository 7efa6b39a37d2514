/** Tunes V8's garbage collector in a server process. The library leaves this to the application. */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";

const FLAG = "--heap-growing-percent";
const HEADROOM_BYTES = 64 * 1024 * 1024;

/**
 * Lets the heap double between major collections, and a small heap grow by `HEADROOM_BYTES`, unless
 * Node was started with the flag. V8 counts new buffers against the heap's headroom, but sizes the
 * headroom only from the object allocation rate. A node that replicates large entries would
 * otherwise get 8 MiB of headroom, and spend a fifth of its time on two major collections per
 * second.
 */
export function tuneHeapGrowth(): void {
  const isSetByUser = process.execArgv.some((flag) => flag.replaceAll("_", "-").startsWith(FLAG));
  if (isSetByUser) return;
  const updateHeadroom = (): void =>
    setFlagsFromString(`${FLAG}=${growingPercent(getHeapStatistics().used_heap_size)}`);
  updateHeadroom();
  new PerformanceObserver((collections) => {
    if (collections.getEntries().some(isMajorCollection)) updateHeadroom();
  }).observe({ type: "gc" });
}

export function growingPercent(heapBytes: number): number {
  return Math.max(100, Math.min(400, Math.round((100 * HEADROOM_BYTES) / heapBytes)));
}

function isMajorCollection(collection: PerformanceEntry): boolean {
  const { detail } = collection as { readonly detail?: { readonly kind: number } };
  return detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}

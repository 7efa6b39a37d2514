/** How V8 collects garbage in a server's own process. The library leaves that to its host. */
import {
  constants,
  type NodeGCPerformanceDetail,
  type PerformanceEntry,
  PerformanceObserver,
} from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";

const FLAG = "--heap-growing-percent";
const ROOM_BYTES = 64 * 1024 * 1024;

/**
 * Lets the heap double between two collections of all of it, and a small one grow by `ROOM_BYTES`,
 * unless Node was started with another value. V8 counts new buffers against the heap's room, but
 * chooses that room by the rate of new objects alone. So it leaves 8 MiB to a node that passes on
 * long entries, and collects the whole heap twice a second, in a fifth of the node's time.
 */
export function leaveRoomForBuffers(): void {
  const isChosen = process.execArgv.some((flag) => flag.replaceAll("_", "-").startsWith(FLAG));
  if (isChosen) return;
  const chooseRoom = (): void =>
    setFlagsFromString(`${FLAG}=${growingPercent(getHeapStatistics().used_heap_size)}`);
  chooseRoom();
  new PerformanceObserver((collections) => {
    if (collections.getEntries().some(isOfWholeHeap)) chooseRoom();
  }).observe({ type: "gc" });
}

export function growingPercent(heapBytes: number): number {
  return Math.max(100, Math.min(400, Math.round((100 * ROOM_BYTES) / heapBytes)));
}

function isOfWholeHeap(collection: PerformanceEntry): boolean {
  const { detail } = collection as { readonly detail?: NodeGCPerformanceDetail };
  return detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}

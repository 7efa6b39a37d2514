/** A log in this process, for running the example without JetStream. It is not durable. */
import type { LogBackend } from "tsoracle";

/**
 * With `deletesEntries`, `trim` deletes entries too, including those of other writers.
 * @param step returns the distance to the next position
 */
export function createMemoryLog(step = () => 1, { deletesEntries = false } = {}): LogBackend {
  let entries: { position: number; bytes: Uint8Array }[] = [];
  let last = 0;
  const snapshots = new Map<number, Uint8Array>();
  return {
    async append(bytes) {
      last += step();
      entries.push({ position: last, bytes });
      return last;
    },
    async *read(from) {
      yield entries.filter(({ position }) => position >= from);
    },
    saveSnapshot: async (position, bytes) => snapshots.set(position, bytes),
    loadSnapshot: async () => snapshots.get(Math.max(...snapshots.keys())),
    async trim(before) {
      if (deletesEntries) entries = entries.filter(({ position }) => position >= before);
      for (const position of snapshots.keys()) if (position < before) snapshots.delete(position);
    },
  };
}

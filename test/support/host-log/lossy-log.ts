/** A log in memory that can lose its tail, as after a failover to an asynchronous replica. */
import type { LogBackend } from "../../../src/backends/host-log/options.ts";
import type { Entry } from "../../../src/backends/host-log/replica.ts";

export class LossyLog {
  entries: Entry[] = [];
  last = 0;
  /** The number of losses, each of which breaks every connection. */
  failovers = 0;
  readonly #step: () => number;

  /** @param step returns the distance to the next position */
  constructor(step: () => number) {
    this.#step = step;
  }

  loseAfter(position: number, { reusesPositions = true } = {}): void {
    this.entries = this.entries.filter((entry) => entry.position <= position);
    this.failovers += 1;
    if (reusesPositions) this.last = position;
  }

  /** Returns a backend with an empty snapshot store. */
  connect(isConsecutive: boolean): LogBackend {
    const snapshots = new Map<number, Uint8Array>();
    const listFrom = (from: number) => this.entries.filter(({ position }) => position >= from);
    return {
      isConsecutive,
      append: async (bytes) => {
        this.last += this.#step();
        this.entries.push({ position: this.last, bytes });
        return this.last;
      },
      async *read(from) {
        yield listFrom(from);
      },
      saveSnapshot: async (position, bytes) => snapshots.set(position, bytes),
      loadSnapshot: async () => snapshots.get(Math.max(...snapshots.keys())),
      trim: async (before) => {
        this.entries = listFrom(before);
        for (const position of snapshots.keys()) if (position < before) snapshots.delete(position);
      },
    };
  }
}

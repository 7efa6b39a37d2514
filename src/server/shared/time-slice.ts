import { setImmediate as nextTurn } from "node:timers/promises";

/** Longest slice of work, ms. */
const SLICE_MS = 0.05;

/** Divides long work into short slices: the event loop serves other requests between them. */
export class TimeSlice {
  #endsAt = performance.now() + SLICE_MS;

  /** Once this slice is used up, lets the event loop run before a new one begins. */
  readonly pause = async (): Promise<void> => {
    if (performance.now() < this.#endsAt) return;
    await nextTurn();
    this.#endsAt = performance.now() + SLICE_MS;
  };
}

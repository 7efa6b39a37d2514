import { setImmediate as nextTurn } from "node:timers/promises";

/** Longest slice of work, in ms. */
const SLICE_MS = 0.05;

/** Splits long work into short slices, so that the event loop can serve requests in between. */
export class TimeSlice {
  #endsAt = performance.now() + SLICE_MS;

  /** Yields to the event loop if the current slice is used up, and then starts a new slice. */
  readonly pause = async (): Promise<void> => {
    if (performance.now() < this.#endsAt) return;
    await nextTurn();
    this.#endsAt = performance.now() + SLICE_MS;
  };
}

import type { ServerTimers } from "../../lib/platform/timers.ts";

/** The default for the longest slice of work, in ms. */
const SLICE_MS = 0.05;
/** Ends a slice even if the clock stands still, as a custom one can. */
const CHECKS_MAX = 32;

/** Splits long work into short slices, so that the event loop can serve requests in between. */
export class TimeSlice {
  readonly #timers: ServerTimers;
  readonly #sliceMs: number;
  #endsAt: number;
  #checks = 0;

  constructor(timers: ServerTimers, sliceMs = SLICE_MS) {
    this.#timers = timers;
    this.#sliceMs = sliceMs;
    this.#endsAt = timers.now() + sliceMs;
  }

  /** Yields to the event loop if the current slice is used up, and then starts a new slice. */
  readonly pause = async (): Promise<void> => {
    this.#checks += 1;
    if (this.#timers.now() < this.#endsAt && this.#checks < CHECKS_MAX) return;
    await new Promise<void>((resolve) => this.#timers.soon(resolve));
    this.#endsAt = this.#timers.now() + this.#sliceMs;
    this.#checks = 0;
  };
}

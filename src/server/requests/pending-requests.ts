import type { Submitted } from "../../oracle/driver.ts";

export type NotApplied = Extract<Submitted, { type: "not-applied" }>;

/** Work that has waited in a leader's queue for this long never starts, in ms. */
export const QUEUED_MS_MAX = 30_000;

/** Limits the number of requests waiting for the driver. Beyond `max`, requests are refused. */
export class PendingRequests {
  readonly #max: number;
  #count = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get count(): number {
    return this.#count;
  }

  /** Returns the refusal for one more request, or `undefined` if there is room for it. */
  overload(): NotApplied | undefined {
    if (this.#count < this.#max) return undefined;
    return {
      type: "not-applied",
      reason: "overloaded",
      detail: `${this.#count} requests wait for the log (limit ${this.#max})`,
    };
  }

  add(): void {
    this.#count += 1;
  }

  remove(count = 1): void {
    this.#count -= count;
  }

  /**
   * Runs `request` and counts it until it settles, or refuses it without running it. Callers
   * recognise a refusal by its `type` field, which their own results lack.
   */
  async run<T>(request: () => Promise<T>): Promise<T | NotApplied> {
    const overload = this.overload();
    if (overload !== undefined) return overload;
    this.add();
    try {
      return await request();
    } finally {
      this.remove();
    }
  }
}

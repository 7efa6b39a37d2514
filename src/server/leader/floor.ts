/**
 * The *floor* is a time that new timestamps and leases must exceed, although the stored high water
 * may be below it. Only an application whose data is outdated has one.
 */
import type { Gate } from "./gate.ts";

export interface FloorSource {
  /** While the floor is unknown, a promise that resolves once it is known or the node stops. */
  readonly pending: Promise<void> | undefined;
  /** Returns the floor in physical ms, or 0. It never decreases. */
  findFloor(): number;
}

export class Floor {
  source: FloorSource | undefined;
  readonly #gate: Gate;

  constructor(gate: Gate) {
    this.#gate = gate;
  }

  /** Whether timestamps and new leases may be granted. */
  get isKnown(): boolean {
    return this.source?.pending === undefined;
  }

  /** Returns `isKnown` after the wait. A follower does not wait, because it only redirects. */
  async waitUntilKnown(): Promise<boolean> {
    if (this.#gate.leadership !== undefined) await this.source?.pending;
    return this.isKnown;
  }

  /** Makes the leader's next timestamp exceed the floor, which it returns. */
  apply(): number {
    const window = this.#gate.leadership?.window;
    if (window === undefined || this.source === undefined) return 0;
    const floorMs = this.source.findFloor();
    window.skipThrough(floorMs);
    return floorMs;
  }

  /** Tries to raise the durable high water to the floor, so that later leaders begin above it. */
  async store(): Promise<void> {
    const floorMs = this.apply();
    const window = this.#gate.leadership?.window;
    if (window === undefined || window.highWater >= floorMs) return;
    const now = this.#gate.clockToRecord();
    if (now !== undefined) await window.reach(floorMs, now);
  }
}

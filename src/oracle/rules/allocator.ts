import type { Epoch } from "../../lib/base/epoch.ts";
import { invariant } from "../../lib/base/invariant.ts";
import { GRANT_COUNT_MAX, PHYSICAL_MS_MAX } from "./timestamp.ts";

/** Timestamps `[logicalStart, logicalStart + count)` of one millisecond. */
export interface Grant {
  readonly physicalMs: number;
  readonly logicalStart: number;
  readonly count: number;
}

export type GrantOutcome =
  | { readonly type: "granted"; readonly grant: Grant }
  | { readonly type: "not-leading" }
  | { readonly type: "invalid-count"; readonly count: number }
  /** The durable high water must be raised first. */
  | { readonly type: "window-exhausted" }
  /** All 46-bit physical parts are used up. */
  | { readonly type: "out-of-range"; readonly physicalMs: number };

/**
 * The timestamps that a leader may grant: from the next timestamp through the last one in the
 * millisecond `highWater`, which is durable.
 */
interface Window {
  readonly epoch: Epoch;
  highWater: number;
  nextPhysicalMs: number;
  nextLogical: number;
}

/**
 * Grants timestamps from a durable window. Grants strictly increase, never span two milliseconds
 * and never exceed the durable high water. The allocator is pure: each call receives a clock
 * reading. If the clock stops or goes backwards, grants continue with the next logical numbers.
 */
export class Allocator {
  #window: Window | undefined;

  /** The epoch of the window, or `undefined` while not leading. */
  get epoch(): Epoch | undefined {
    return this.#window?.epoch;
  }

  /** The durable end of the window, inclusive, in physical ms; 0 while not leading. */
  get highWater(): number {
    return this.#window?.highWater ?? 0;
  }

  /**
   * Begins a leadership with the window from its take-over. The previous window must have been
   * removed with `clear()`, because a window must not outlive its leadership.
   */
  lead(initial: {
    readonly epoch: Epoch;
    readonly floor: number;
    readonly highWater: number;
  }): void {
    invariant(
      this.#window === undefined,
      "the window of one leadership is cleared before the next begins",
      { epoch: initial.epoch },
    );
    invariant(
      initial.floor >= 0 && initial.floor <= initial.highWater,
      "a window's floor is at most its high water",
      { ...initial },
    );
    invariant(initial.highWater <= PHYSICAL_MS_MAX, "a high water fits 46 bits", { ...initial });
    this.#window = {
      epoch: initial.epoch,
      highWater: initial.highWater,
      nextPhysicalMs: initial.floor,
      nextLogical: 0,
    };
  }

  /** Ends the leadership. Nothing is granted until the next `lead()`. */
  clear(): void {
    this.#window = undefined;
  }

  /** Allocates the next `count` timestamps. Only the outcome "granted" changes the state. */
  grant(count: number, now: number): GrantOutcome {
    const window = this.#window;
    if (window === undefined) return { type: "not-leading" };
    const countFits = Number.isInteger(count) && count >= 1 && count <= GRANT_COUNT_MAX;
    if (!countFits) return { type: "invalid-count", count };

    let physicalMs = window.nextPhysicalMs;
    let logicalStart = window.nextLogical;
    if (now > physicalMs) {
      physicalMs = now;
      logicalStart = 0;
    }
    if (logicalStart + count > GRANT_COUNT_MAX) {
      physicalMs += 1; // skips the rest of the millisecond: a grant never spans two
      logicalStart = 0;
    }
    if (physicalMs > PHYSICAL_MS_MAX) return { type: "out-of-range", physicalMs };
    if (physicalMs > window.highWater) return { type: "window-exhausted" };

    const end = logicalStart + count;
    window.nextPhysicalMs = end === GRANT_COUNT_MAX ? physicalMs + 1 : physicalMs;
    window.nextLogical = end === GRANT_COUNT_MAX ? 0 : end;
    return { type: "granted", grant: { physicalMs, logicalStart, count } };
  }

  /** Skips all timestamps through `physicalMs`, which can exhaust the window. */
  skipThrough(physicalMs: number): void {
    const window = this.#window;
    if (window === undefined || window.nextPhysicalMs > physicalMs) return;
    window.nextPhysicalMs = physicalMs + 1;
    window.nextLogical = 0;
  }

  /**
   * Extends the window to a high water that `epoch` has made durable. Returns false and does
   * nothing if the epoch is not current or the high water does not increase.
   */
  extend(epoch: Epoch, highWater: number): boolean {
    const window = this.#window;
    if (window === undefined || window.epoch !== epoch || highWater <= window.highWater) {
      return false;
    }
    invariant(highWater <= PHYSICAL_MS_MAX, "a high water fits 46 bits", { highWater });
    window.highWater = highWater;
    return true;
  }

  /**
   * Returns the ms left in the window after both `now` and the last grant. The result is negative
   * if the window is exhausted.
   */
  remainingMs(now: number): number {
    return this.#window === undefined
      ? 0
      : this.#window.highWater - Math.max(now, this.#window.nextPhysicalMs);
  }

  /**
   * Returns the high water to request: `aheadMs` beyond both the clock and the last grant, and
   * always above the current high water. It is capped at the 46-bit maximum unless that has been
   * reached.
   */
  extensionTarget(now: number, aheadMs: number): number {
    const window = this.#window;
    invariant(window !== undefined, "only a leader extends its window");
    const target = Math.max(window.highWater + 1, Math.max(now, window.nextPhysicalMs) + aheadMs);
    // Near the end of the range the window shrinks to what is left. Past it, this returns a value
    // that the state machine refuses.
    return target > PHYSICAL_MS_MAX && window.highWater < PHYSICAL_MS_MAX
      ? PHYSICAL_MS_MAX
      : target;
  }

  /**
   * Returns a physical ms below every future grant, or 0 while not leading. Also advances the next
   * grant to the clock, within the window, so that an idle leader's safe point keeps advancing.
   */
  safePoint(now: number, aheadMs: number): number {
    const window = this.#window;
    if (window === undefined) return 0;
    const reachable = Math.min(now, window.highWater);
    if (reachable > window.nextPhysicalMs) {
      window.nextPhysicalMs = reachable;
      window.nextLogical = 0;
    }
    return Math.max(0, Math.min(window.highWater - aheadMs - 1, window.nextPhysicalMs - 1));
  }
}

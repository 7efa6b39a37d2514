import { ConnectionFault, ErrorCode } from "./codes.ts";

/** The maximum burst of glitches. */
const MAX = 1_000;
/** The number of glitches that are forgiven per second. */
const PER_TICK = 33;

/**
 * Counts glitches: events that RFC 9113 allows, or treats as errors of one stream only, but that no
 * correct peer causes often. Too many end the connection (RFC 9113, 10.5).
 */
export class Glitches {
  #left = MAX;

  /** @throws ConnectionFault if there were too many */
  count(reason: string): void {
    this.#left -= 1;
    if (this.#left < 0) {
      throw new ConnectionFault(ErrorCode.ENHANCE_YOUR_CALM, `too many times: ${reason}`);
    }
  }

  /** Called once per second. */
  tick(): void {
    this.#left = Math.min(MAX, this.#left + PER_TICK);
  }
}

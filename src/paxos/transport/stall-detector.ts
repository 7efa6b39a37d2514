/**
 * Decides when a lane has stalled (rule F7). Time alone cannot show that, because a paused or
 * starved peer acknowledges nothing either. The detector therefore has no timer: it runs when the
 * peer shows that it is running, and requires several such signs during one wait.
 */

/** How many frames were written to a stream, and how many of them the peer has acknowledged. */
export interface FrameCounts {
  readonly written: number;
  readonly acknowledged: number;
}

/** The number of signs that the peer is running, without an acknowledgement, that prove a stall. */
const SIGNS = 3;
/** Signs that are closer together than this come from one turn of the peer, in milliseconds. */
const SIGN_GAP_MS = 50;
/** A frame is given another `stallMs` for each this many bytes. */
const BYTES_PER_STALL_MS = 64 * 1024;
/** Each stall doubles that additional time, up to this factor, so that a slow link still works. */
const SLOWNESS_MAX = 32;
/** The factor is reset once no wait has exceeded `stallMs` for this multiple of `stallMs`. */
const SLOWNESS_LASTS = 120;
/** A lane is idle after this multiple of `stallMs`, by when lost messages have been sent again. */
const IDLE_AFTER = 10;

interface Wait {
  readonly since: number;
  readonly control: FrameCounts | undefined;
  /** The next sign must acknowledge a later frame of `control` than this one. */
  controlFrame: number;
  signs: number;
  signAt: number;
}

export class StallDetector {
  readonly #stallMs: number;
  #wait: Wait | undefined;
  #waitedAt = Number.NEGATIVE_INFINITY;
  #slowness = 1;
  #slowAt = Number.NEGATIVE_INFINITY;

  constructor(stallMs: number) {
    this.#stallMs = stallMs;
  }

  onProgress(): void {
    this.#wait = undefined;
  }

  /**
   * Call this whenever the peer shows that it is running.
   * @param bytes the size of the oldest unacknowledged frame, 0 while the lane is not open, or
   * undefined if the lane is waiting for nothing
   * @param control for another lane, the stream of the control lane. Only acknowledgements of its
   * later frames are signs, so that a delay that affects all lanes is not taken for a stall.
   * @param answerMs the time that an acknowledgement may take because of the round trip
   * @returns `idle` if the lane has waited for nothing for a long time
   */
  findVerdict(
    now: number,
    bytes: number | undefined,
    control: FrameCounts | undefined,
    answerMs = 0,
  ): "stalled" | "idle" | "undecided" {
    const stallMs = this.#stallMs;
    if (bytes === undefined) {
      this.#wait = undefined;
      return now - this.#waitedAt >= IDLE_AFTER * stallMs ? "idle" : "undecided";
    }
    this.#waitedAt = now;
    if (now - this.#slowAt > SLOWNESS_LASTS * stallMs) this.#slowness = 1;
    const wait = this.#wait;
    if (wait === undefined || wait.control !== control) {
      const controlFrame = control?.written ?? 0;
      this.#wait = { since: now, control, controlFrame, signs: 0, signAt: now };
      return "undecided";
    }
    const isHeard = control === undefined || control.acknowledged > wait.controlFrame;
    if (isHeard && now - wait.signAt >= SIGN_GAP_MS) {
      wait.controlFrame = control?.acknowledged ?? 0;
      wait.signs += 1;
      wait.signAt = now;
    }
    const waited = now - wait.since;
    if (waited >= stallMs) this.#slowAt = now;
    const limit =
      Math.max(stallMs, answerMs) + (stallMs * this.#slowness * bytes) / BYTES_PER_STALL_MS;
    if (wait.signs < SIGNS || waited < limit) return "undecided";
    this.#wait = undefined;
    this.#slowness = Math.min(SLOWNESS_MAX, 2 * this.#slowness);
    return "stalled";
  }
}

/**
 * Connection attempts that outlast their timeout. A timeout cannot tell a slow path from a broken
 * one: the first needs more time, and the second a new attempt. One overdue attempt therefore
 * continues alongside the new ones.
 */

/** The steps of a connection attempt, in order. */
const STEPS = ["lookup", "tcp", "proxy", "tls", "greeting"] as const;
export type DialStep = (typeof STEPS)[number];

const STEP_NAMES: Readonly<Record<DialStep, string>> = {
  lookup: "the DNS lookup",
  tcp: "the TCP connection",
  proxy: "the proxy's tunnel",
  tls: "the TLS handshake",
  greeting: "its greeting",
};

/** An overdue attempt continues for this multiple of its timeout. */
const OVERDUE_FACTOR = 15;
/** The longest delay that Node's timers support, in ms. */
const TIMER_MAX_MS = 2 ** 31 - 1;

export interface DialAttempt {
  readonly step: DialStep;
  cancel(): void;
}

/** Holds the overdue attempt that has come furthest, or the oldest of those. */
export class OverdueAttempt {
  readonly #startTimer: (expire: () => void) => () => void;
  #kept: { readonly attempt: DialAttempt; readonly stopTimer: () => void } | undefined;

  constructor(timers: { after(ms: number, run: () => void): () => void }, timeoutMs: number) {
    this.#startTimer = (expire) => timers.after(overdueLimitMs(timeoutMs), expire);
  }

  get step(): DialStep | undefined {
    return this.#kept?.attempt.step;
  }

  /** Keeps either `attempt` or the earlier one, and cancels the other. */
  offer(attempt: DialAttempt): void {
    const { step } = this;
    if (step !== undefined && STEPS.indexOf(step) >= STEPS.indexOf(attempt.step)) {
      return attempt.cancel();
    }
    this.cancel();
    this.#kept = { attempt, stopTimer: this.#startTimer(() => this.cancel()) };
  }

  /** Forgets an attempt that has succeeded or failed. Returns whether it was the kept one. */
  release(attempt: DialAttempt): boolean {
    if (this.#kept?.attempt !== attempt) return false;
    this.#kept.stopTimer();
    this.#kept = undefined;
    return true;
  }

  cancel(): void {
    const attempt = this.#kept?.attempt;
    if (attempt === undefined) return;
    this.release(attempt);
    attempt.cancel();
  }
}

/** How long an overdue attempt continues, and so how long a listener must wait for it, in ms. */
export function overdueLimitMs(timeoutMs: number): number {
  return Math.min(TIMER_MAX_MS, OVERDUE_FACTOR * timeoutMs);
}

/** Appends the step that was slow to the message of a timeout. */
export function withStep(message: string, step: DialStep | undefined): string {
  return step === undefined ? message : `${message} (waiting for ${STEP_NAMES[step]})`;
}

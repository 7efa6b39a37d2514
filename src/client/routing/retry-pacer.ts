/**
 * Paces the retries of one client while there is no leader. If a thousand calls each polled every
 * node, the load could prevent an election from succeeding. The calls therefore take turns, and the
 * first call that finds the leader wakes the others.
 */
import type { ClientTimers } from "../../lib/platform/timers.ts";

/** Interval between turns, in ms. Only one call resumes per turn, however many are waiting. */
const TURN_MS = 10;

export interface PauseOptions {
  /** Minimum time to wait unless a leader is found, in ms. */
  readonly ms: number;
  /**
   * Whether this call's previous pause ended early because a leader was found, and that leader then
   * rejected the call. (A leader that is handing over answers only some calls.) If so, this pause
   * lasts at least `ms`, unless a leader with a new epoch appears.
   */
  readonly lastWaitCutShort: boolean;
}

interface Pause {
  readonly lastWaitCutShort: boolean;
  /** Whether a leader was found during the pause. It then ends after `ms`, without a turn. */
  leaderFound: boolean;
  readonly end: (leaderFound: boolean) => void;
}

export class RetryPacer {
  readonly #timers: ClientTimers;
  readonly #pauses = new Set<Pause>();
  /**
   * Pauses whose `ms` have elapsed and that are waiting for a turn, oldest first. A call that gives
   * up is removed, so it does not use a turn.
   */
  readonly #queue = new Set<Pause>();
  #nextTurnAt = 0;
  #isTurnScheduled = false;

  constructor(timers: ClientTimers) {
    this.#timers = timers;
  }

  /**
   * Calls `resume` once, when the call may retry: as soon as a leader is found, or at this call's
   * turn after `ms`. Returns a function that ends the pause immediately.
   */
  pause(
    { ms, lastWaitCutShort }: PauseOptions,
    resume: (leaderFound: boolean) => void,
  ): () => void {
    const end = (leaderFound: boolean): void => {
      stopTimer();
      this.#queue.delete(pause);
      if (this.#pauses.delete(pause)) resume(leaderFound);
    };
    const pause: Pause = { lastWaitCutShort, leaderFound: false, end };
    const stopTimer = this.#timers.afterKeepingAlive(ms, () => {
      if (pause.leaderFound) return end(true);
      this.#queue.add(pause);
      this.#takeTurn();
    });
    this.#pauses.add(pause);
    return () => end(false);
  }

  /**
   * Resumes the paused calls after a node has responded as the leader. Unless this was the first
   * response of its epoch (`isNewEpoch`), calls with `lastWaitCutShort` first wait for their `ms`.
   */
  wakeAll(isNewEpoch: boolean): void {
    for (const pause of [...this.#pauses]) {
      if (isNewEpoch || !pause.lastWaitCutShort || this.#queue.has(pause)) pause.end(true);
      else pause.leaderFound = true;
    }
  }

  #takeTurn(): void {
    if (this.#isTurnScheduled) return;
    const now = this.#timers.now();
    const [next] = this.#queue;
    if (next !== undefined && now >= this.#nextTurnAt) {
      this.#nextTurnAt = now + TURN_MS;
      next.end(false);
    }
    if (this.#queue.size === 0) return;
    this.#isTurnScheduled = true;
    this.#timers.afterKeepingAlive(this.#nextTurnAt - now, () => {
      this.#isTurnScheduled = false;
      this.#takeTurn();
    });
  }
}

/**
 * Paces the retries of one client while there is no leader. If a thousand calls each asked every
 * node again and again, the load could keep an election from succeeding. So the calls take turns,
 * and the first call that finds the leader wakes all others.
 */
import type { ClientTimers } from "../../timers.ts";

/** Between two turns, ms. However many calls wait, some call looks for the leader this often. */
const TURN_MS = 10;

export interface PauseOptions {
  /** Minimum time to wait, ms, unless a leader is found. */
  readonly ms: number;
  /**
   * Whether the last pause of this call was cut short because a leader was found, and the leader
   * then refused this call: a leader that is handing over answers only some calls. This pause then
   * lasts at least `ms`, unless there is a leader of a new epoch.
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
   * Pauses that have lasted their `ms` and wait for a turn, oldest first. The pause of a call that
   * gives up is removed, so it takes no turn.
   */
  readonly #queue = new Set<Pause>();
  #nextTurnAt = 0;
  #isTurnScheduled = false;

  constructor(timers: ClientTimers) {
    this.#timers = timers;
  }

  /**
   * Calls `resume` once, when the call may retry: as soon as a leader is found, or otherwise after
   * `ms`, when it is the turn of this call. Returns a function that ends the pause at once.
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
   * Resumes the calls, because a node has answered as the leader. `isNewEpoch`: this was the first
   * answer of its epoch. Otherwise calls with `lastWaitCutShort` wait their `ms` first.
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

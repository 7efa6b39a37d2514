/**
 * Evicts sessions to keep room for new sessions and their answers. A client abandons its session
 * whenever a call has an unknown outcome, so without eviction, one client that aborts its calls
 * would fill both tables for all clients. Closing a session is always safe, because its requests
 * are refused afterwards and its ID is never reused.
 */

import { LogLimiter } from "../../lib/base/log-limiter.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import type { ServerTimers } from "../../lib/platform/timers.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";
import { ANSWERS_MAX } from "../../oracle/rules/claims/rules.ts";
import type { ClaimView } from "../../oracle/rules/claims/state.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import type { ActiveLeadership, Gate } from "../leader/gate.ts";

/** Maximum number of commands in flight, a quarter of a channel's default window. */
const BATCH = 256;
const WARN_EVERY_MS = 600_000;
const ANSWERS_KEPT = NEARLY_FULL * ANSWERS_MAX;

export interface SessionEvictionParts {
  readonly gate: Gate;
  readonly driver: ConsensusDriver;
  readonly maxSessions: number;
  readonly timers: ServerTimers;
  readonly logger: Logger;
}

interface Candidate {
  readonly id: number;
  readonly usedAtMs: number;
}

export class SessionEviction {
  readonly #parts: SessionEvictionParts;
  readonly #sessionsKept: number;
  /**
   * The sessions from the last scan, with the least recently used at the end. Sessions used since
   * the scan are skipped, so the cost of a scan is amortised over one eviction or request per
   * entry.
   */
  #candidates: Candidate[] = [];
  #running: Promise<void> | undefined;
  readonly #limiter = new LogLimiter(WARN_EVERY_MS);

  constructor(parts: SessionEvictionParts) {
    const { maxSessions } = parts;
    this.#parts = parts;
    // If sessions are disabled, no room is needed for new ones, and the existing ones expire.
    this.#sessionsKept =
      maxSessions === 0
        ? Number.POSITIVE_INFINITY
        : Math.max(1, Math.floor(NEARLY_FULL * maxSessions));
  }

  /**
   * Closes the least recently used sessions until both tables are at most 80% full, counting
   * `opening` additional sessions. Returns `undefined` if they already are. The promise also
   * resolves if a command fails, and the next call then retries.
   */
  makeRoom(leadership: ActiveLeadership, opening = 0): Promise<void> | undefined {
    if (this.#running === undefined && this.#crowdedView(opening) !== undefined) {
      this.#running = this.#evict(leadership, opening).finally(() => {
        this.#running = undefined;
      });
    }
    return this.#running;
  }

  async #evict({ epoch, stepDown }: ActiveLeadership, opening: number): Promise<void> {
    const { gate, driver } = this.#parts;
    for (let claims = this.#crowdedView(opening); claims; claims = this.#crowdedView(opening)) {
      this.#warn(claims);
      const ids = this.#chooseBatch(claims, opening);
      const results = await Promise.all(
        ids.map((id) => driver.submit({ type: "session-close", epoch, id })),
      );
      const closed = ids.filter((id) => driver.view().claims?.session(id) === undefined).length;
      gate.counters.sessionsEvicted += closed;
      if (closed > 0 && closed === ids.length) continue;
      // rescan, because sessions that failed to close were removed from the list
      this.#candidates = [];
      for (const result of results) if (result.type === "fenced") return stepDown(result.by);
      return;
    }
  }

  /** Returns the claim state if either table is too full. */
  #crowdedView(opening: number): ClaimView | undefined {
    const { claims } = this.#parts.driver.view();
    return claims && this.#isCrowded(claims.sessionCount + opening, claims.answerCount)
      ? claims
      : undefined;
  }

  #isCrowded(sessions: number, answers: number): boolean {
    return sessions > this.#sessionsKept || answers > ANSWERS_KEPT;
  }

  #chooseBatch(claims: ClaimView, opening: number): number[] {
    const ids: number[] = [];
    let sessions = claims.sessionCount + opening;
    let answers = claims.answerCount;
    while (ids.length < BATCH && this.#isCrowded(sessions, answers)) {
      if (this.#candidates.length === 0 && ids.length === 0) this.#candidates = scan(claims);
      const candidate = this.#candidates.pop();
      if (candidate === undefined) break;
      if (claims.session(candidate.id)?.usedAtMs !== candidate.usedAtMs) continue;
      ids.push(candidate.id);
      sessions -= 1;
      answers -= claims.answersOf(candidate.id);
    }
    return ids;
  }

  #warn({ sessionCount: sessions, answerCount: answers }: ClaimView): void {
    const { maxSessions, timers, logger } = this.#parts;
    if (!this.#limiter.admit(timers.now())) return;
    logger.warn(
      { event: "sessions-nearly-full", sessions, maxSessions, answers, maxAnswers: ANSWERS_MAX },
      `${sessions} of at most ${maxSessions} sessions hold ${answers} of at most ${ANSWERS_MAX} answers, so the least recently used sessions are closed and error.claim expires sooner. Look for a client that aborts many calls, or raise ${nameOption("--sessions-max")}`,
    );
  }
}

function scan(claims: ClaimView): Candidate[] {
  return Array.from(claims.sessions(), ([id, { usedAtMs }]) => ({ id, usedAtMs })).sort(
    (a, b) => b.usedAtMs - a.usedAtMs || b.id - a.id,
  );
}

/**
 * The stored state of claims and sessions: the block allocated to each claim, and the answers to
 * each session's requests. A claim is an idempotency key chosen by the application, and outlives
 * every process. A session belongs to a client, and outlives that client's connections.
 */

import { SnapshotMap } from "../../../lib/base/collections/snapshot-map.ts";
import { unreachable } from "../../../lib/base/invariant.ts";
import type { GroupOutcome } from "../blocks.ts";
import type { Claim, ClaimChange, ClaimSettings, Session } from "./claim.ts";
import { type SessionAnswer, SessionAnswers } from "./session-answers.ts";
import { ClaimStore } from "./store.ts";

/** The part of the state that the rules read. */
export interface ClaimState {
  /** Undefined until claims are enabled, which requires that all members support them. */
  readonly settings: ClaimSettings | undefined;
  readonly undatedUntilMs: number;
  readonly forgottenMs: number;
  readonly sessionsOpened: number;
  readonly count: number;
  readonly sessionCount: number;
  readonly answerCount: number;
  claim(key: string, name: string): Claim | undefined;
  session(id: number): Session | undefined;
  /** Returns the number of answers retained for a session. */
  answersOf(id: number): number;
  /** Like `answersOf`, but counts only serials greater than `after` and at most `through`. */
  answersBetween(id: number, after: number, through: number): number;
  answer(id: number, serial: number): GroupOutcome | undefined;
}

/** The part of the state that a server reads. */
export interface ClaimView extends ClaimState {
  /** The number of claims that were added to this view, including those that were dropped since. */
  readonly recorded: number;
  /**
   * Returns the claims in insertion order, skipping the first `recorded` that were added to any
   * sequence. With `key`, the caller needs only that sequence's claims. A custom view may ignore
   * this hint, so the caller still checks the key of each claim.
   */
  claims(recorded?: number, key?: string): Iterable<StoredClaim>;
  sessions(): Iterable<readonly [id: number, session: Session]>;
}

export interface StoredClaim extends Claim {
  readonly key: string;
  readonly name: string;
}

/** The committed claim state. Only `change` modifies it. */
export class ClaimTables implements ClaimView {
  settings: ClaimSettings | undefined;
  undatedUntilMs = 0;
  forgottenMs = 0;
  sessionsOpened = 0;
  readonly #claims = new ClaimStore();
  readonly #sessions = new SnapshotMap<number, Session>();
  /** The retained answers, by session ID. */
  readonly #answers = new SnapshotMap<number, SessionAnswers>();
  /** Answer lists that no capture references, and that can therefore be modified in place. */
  #unshared = new WeakSet<SessionAnswers>();
  #answerCount = 0;

  get count(): number {
    return this.#claims.size;
  }

  get sessionCount(): number {
    return this.#sessions.size;
  }

  get answerCount(): number {
    return this.#answerCount;
  }

  claim(key: string, name: string): Claim | undefined {
    return this.#claims.get(key, name);
  }

  session(id: number): Session | undefined {
    return this.#sessions.get(id);
  }

  /** Returns the serials of a session's retained answers. */
  serials(id: number): Iterable<number> {
    return this.#answers.get(id)?.all.map(({ serial }) => serial) ?? [];
  }

  answersOf(id: number): number {
    return this.#answers.get(id)?.size ?? 0;
  }

  answersBetween(id: number, after: number, through: number): number {
    return this.#answers.get(id)?.countBetween(after, through) ?? 0;
  }

  answer(id: number, serial: number): GroupOutcome | undefined {
    return this.#answers.get(id)?.get(serial);
  }

  get recorded(): number {
    return this.#claims.added;
  }

  *claims(recorded = 0, key?: string): Iterable<StoredClaim> {
    const entries =
      key === undefined ? this.#claims.entries(recorded) : this.#claims.entriesOf(key, recorded);
    for (const { item } of entries) {
      yield { key: item.key, name: item.name, ...item.claim };
    }
  }

  sessions(): Iterable<readonly [id: number, session: Session]> {
    return this.#sessions;
  }

  change(change: ClaimChange): void {
    switch (change.type) {
      case "claim-settings":
        this.settings = change.settings;
        this.undatedUntilMs = change.undatedUntilMs;
        return;
      case "claim":
        this.#claims.set(change);
        return;
      case "claim-dropped":
        this.#claims.delete(change.key, change.name);
        return;
      case "claims-forgotten":
        this.forgottenMs = change.throughMs;
        return;
      case "sessions-opened":
        this.sessionsOpened = change.through;
        return;
      case "session":
        this.#sessions.set(change.id, change.session);
        return this.#dropAnswers(change.id, change.session.done);
      case "session-answer":
        return this.#addAnswer(change);
      case "session-dropped":
        this.#sessions.delete(change.id);
        this.#answerCount -= this.answersOf(change.id);
        this.#answers.delete(change.id);
        return;
      default:
        return unreachable(change);
    }
  }

  /** Captures the current state as a list of changes. See `OracleTables.capture`. */
  capture(): Iterable<ClaimChange> & { release(): void } {
    const { settings, undatedUntilMs, forgottenMs, sessionsOpened } = this;
    const claims = this.#claims.freeze();
    const sessions = this.#sessions.freeze();
    const answers = this.#answers.freeze();
    this.#unshared = new WeakSet();
    return {
      *[Symbol.iterator]() {
        if (settings !== undefined) {
          yield { type: "claim-settings", settings, undatedUntilMs } as const;
        }
        if (forgottenMs > 0) yield { type: "claims-forgotten", throughMs: forgottenMs } as const;
        if (sessionsOpened > 0) yield { type: "sessions-opened", through: sessionsOpened } as const;
        yield* claims;
        for (const [id, session] of sessions) yield { type: "session", id, session } as const;
        for (const [, { all }] of answers) yield* all;
      },
      release: () => {
        claims.release();
        sessions.release();
        answers.release();
      },
    };
  }

  /** Ignores acknowledged answers, which may follow the session change that acknowledged them. */
  #addAnswer(answer: SessionAnswer): void {
    const { id, serial } = answer;
    if (serial <= (this.#sessions.get(id)?.done ?? 0)) return;
    const answers = this.#toChange(id, this.#answers.get(id));
    this.#answerCount -= answers.size;
    answers.set(answer);
    this.#answerCount += answers.size;
  }

  #dropAnswers(id: number, through: number): void {
    const kept = this.#answers.get(id);
    if (kept === undefined) return;
    const answers = this.#toChange(id, kept);
    this.#answerCount -= answers.size;
    answers.dropThrough(through);
    this.#answerCount += answers.size;
  }

  #toChange(id: number, kept: SessionAnswers | undefined): SessionAnswers {
    if (kept !== undefined && this.#unshared.has(kept)) return kept;
    const own = kept?.copy() ?? new SessionAnswers();
    this.#unshared.add(own);
    this.#answers.set(id, own);
    return own;
  }
}

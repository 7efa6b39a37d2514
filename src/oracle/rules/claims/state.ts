/**
 * What is on record of claims and sessions: which block was taken with which claim, and what the
 * requests of a session were answered. A claim is a text of the application's, and outlives every
 * process. A session is a client's, and outlives its connections.
 */

import { SnapshotMap } from "../../../base/collections/snapshot-map.ts";
import { unreachable } from "../../../base/invariant.ts";
import type { GroupOutcome } from "../blocks.ts";
import type { Claim, ClaimChange, ClaimSettings, Session } from "./claim.ts";
import { type SessionAnswer, SessionAnswers } from "./session-answers.ts";
import { ClaimStore } from "./store.ts";

/** What the rules read. */
export interface ClaimState {
  /** Absent: no claims are kept yet, because some members might not know them. */
  readonly settings: ClaimSettings | undefined;
  readonly undatedUntilMs: number;
  readonly forgottenMs: number;
  readonly sessionsOpened: number;
  readonly count: number;
  readonly sessionCount: number;
  readonly answerCount: number;
  claim(key: string, name: string): Claim | undefined;
  session(id: number): Session | undefined;
  /** How many answers are kept for a session. */
  answersOf(id: number): number;
  /** The same for serials above `after`, and not above `through`. */
  answersBetween(id: number, after: number, through: number): number;
  answer(id: number, serial: number): GroupOutcome | undefined;
}

/** What a server reads. */
export interface ClaimView extends ClaimState {
  /** How many claims were ever recorded here. */
  readonly recorded: number;
  /** In the order in which they were recorded, without the first `recorded` ones. */
  claims(recorded?: number): Iterable<StoredClaim>;
  sessions(): Iterable<readonly [id: number, session: Session]>;
}

export interface StoredClaim extends Claim {
  readonly key: string;
  readonly name: string;
}

/** The committed state. Changed only by `change`. */
export class ClaimTables implements ClaimView {
  settings: ClaimSettings | undefined;
  undatedUntilMs = 0;
  forgottenMs = 0;
  sessionsOpened = 0;
  readonly #claims = new ClaimStore();
  readonly #sessions = new SnapshotMap<number, Session>();
  /** By session. */
  readonly #answers = new SnapshotMap<number, SessionAnswers>();
  /** Those that no capture has seen: they can be changed in place. */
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

  /** The serials whose answers are kept. */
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

  *claims(recorded = 0): Iterable<StoredClaim> {
    for (const { item } of this.#claims.entries(recorded))
      yield { key: item.key, name: item.name, ...item.claim };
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

  /** The state at this moment, as the changes that build it: see `OracleTables.capture`. */
  capture(): Iterable<ClaimChange> & { release(): void } {
    const { settings, undatedUntilMs, forgottenMs, sessionsOpened } = this;
    const claims = this.#claims.freeze();
    const sessions = this.#sessions.freeze();
    const answers = this.#answers.freeze();
    this.#unshared = new WeakSet();
    return {
      *[Symbol.iterator]() {
        if (settings !== undefined)
          yield { type: "claim-settings", settings, undatedUntilMs } as const;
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

  /** One change of a session may come before answers that were forgotten with it. */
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

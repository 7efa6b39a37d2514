import { unreachable } from "../../../lib/base/invariant.ts";
import type { GroupOutcome } from "../blocks.ts";
import type { Claim, ClaimChange, ClaimSettings, Session } from "./claim.ts";
import { SessionAnswers } from "./session-answers.ts";
import type { ClaimState } from "./state.ts";

/** A draft's changes to one session. */
interface ChangedSession {
  /** `undefined` if the session does not exist. */
  session: Session | undefined;
  /** The answers that the draft has added. */
  readonly added: SessionAnswers;
  /** The number of retained answers, including those in the base state. */
  kept: number;
}

/** Uncommitted changes on top of a base state. See `OracleDraft`. */
export class ClaimDraft implements ClaimState {
  readonly #base: ClaimState;
  settings: ClaimSettings | undefined;
  undatedUntilMs: number;
  forgottenMs: number;
  sessionsOpened: number;
  count: number;
  sessionCount: number;
  answerCount: number;
  /** Changed claims, by sequence key and then by claim name. */
  readonly #claims = new Map<string, Map<string, Claim | undefined>>();
  /** Caches the last lookup, because a claim is looked up immediately before it is changed. */
  readonly #latest = { key: "", name: "", claim: undefined as Claim | undefined };
  readonly #sessions = new Map<number, ChangedSession>();

  constructor(base: ClaimState) {
    this.#base = base;
    this.settings = base.settings;
    this.undatedUntilMs = base.undatedUntilMs;
    this.forgottenMs = base.forgottenMs;
    this.sessionsOpened = base.sessionsOpened;
    this.count = base.count;
    this.sessionCount = base.sessionCount;
    this.answerCount = base.answerCount;
  }

  claim(key: string, name: string): Claim | undefined {
    const latest = this.#latest;
    if (latest.name === name && latest.key === key) return latest.claim;
    const own = this.#claims.get(key);
    const claim = own?.has(name) === true ? own.get(name) : this.#base.claim(key, name);
    return this.#note(key, name, claim);
  }

  session(id: number): Session | undefined {
    const changed = this.#sessions.get(id);
    return changed === undefined ? this.#base.session(id) : changed.session;
  }

  answersOf(id: number): number {
    return this.#sessions.get(id)?.kept ?? this.#base.answersOf(id);
  }

  answersBetween(id: number, after: number, through: number): number {
    const from = Math.max(after, this.session(id)?.done ?? Number.POSITIVE_INFINITY);
    return (
      this.#base.answersBetween(id, from, through) +
      (this.#sessions.get(id)?.added.countBetween(from, through) ?? 0)
    );
  }

  answer(id: number, serial: number): GroupOutcome | undefined {
    if (serial <= (this.session(id)?.done ?? Number.POSITIVE_INFINITY)) return undefined;
    return this.#sessions.get(id)?.added.get(serial) ?? this.#base.answer(id, serial);
  }

  change(change: ClaimChange): void {
    switch (change.type) {
      case "claim-settings":
        this.settings = change.settings;
        this.undatedUntilMs = change.undatedUntilMs;
        return;
      case "claim":
        if (this.claim(change.key, change.name) === undefined) this.count += 1;
        return this.#setClaim(change.key, change.name, change.claim);
      case "claim-dropped":
        if (this.claim(change.key, change.name) !== undefined) this.count -= 1;
        return this.#setClaim(change.key, change.name, undefined);
      case "claims-forgotten":
        this.forgottenMs = change.throughMs;
        return;
      case "sessions-opened":
        this.sessionsOpened = change.through;
        return;
      case "session": {
        const { id, session } = change;
        const changed = this.#changed(id);
        const before = changed.session;
        if (before === undefined) this.sessionCount += 1;
        else this.#countAnswers(changed, -this.answersBetween(id, before.done, session.done));
        changed.session = session;
        return;
      }
      case "session-answer": {
        const changed = this.#changed(change.id);
        if (this.answer(change.id, change.serial) === undefined) this.#countAnswers(changed, 1);
        return changed.added.set(change);
      }
      case "session-dropped": {
        const changed = this.#changed(change.id);
        if (changed.session === undefined) return;
        this.sessionCount -= 1;
        this.#countAnswers(changed, -changed.kept);
        changed.session = undefined;
        return;
      }
      default:
        return unreachable(change);
    }
  }

  #changed(id: number): ChangedSession {
    const known = this.#sessions.get(id);
    if (known !== undefined) return known;
    const base = this.#base;
    const changed = {
      session: base.session(id),
      added: new SessionAnswers(),
      kept: base.answersOf(id),
    };
    this.#sessions.set(id, changed);
    return changed;
  }

  #countAnswers(changed: ChangedSession, more: number): void {
    changed.kept += more;
    this.answerCount += more;
  }

  #setClaim(key: string, name: string, claim: Claim | undefined): void {
    const own = this.#claims.get(key);
    if (own === undefined) this.#claims.set(key, new Map([[name, claim]]));
    else own.set(name, claim);
    this.#note(key, name, claim);
  }

  #note(key: string, name: string, claim: Claim | undefined): Claim | undefined {
    this.#latest.key = key;
    this.#latest.name = name;
    this.#latest.claim = claim;
    return claim;
  }
}

/**
 * A naive reference model of sequences, claims and sessions, written from the manual. It shares no
 * code with the rules, and keeps everything in plain maps.
 */
import type { SequenceGroup } from "../../../src/oracle/rules/blocks.ts";
import type { ClaimSettings } from "../../../src/oracle/rules/claims/claim.ts";
import type { ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";
import type { OracleLimits } from "../../../src/oracle/rules/limits.ts";

const HOUR_MS = 3_600_000;
/** The unacknowledged answers that one session may have. */
export const SESSION_ANSWERS = 8_192;

/** The first values, with "again" if they were granted before; or the reason of a refusal. */
export type ModelAnswer = string;

interface ModelClaim {
  readonly key: string;
  readonly name: string;
  readonly first: bigint;
  readonly count: number;
  readonly atMs: number;
  readonly sinceMs: number | undefined;
}

export class ClaimModel {
  clock = 0;
  highWater = 0;
  forgottenMs = 0;
  readonly next = new Map<string, bigint>();
  readonly claims = new Map<string, ModelClaim>();
  readonly sessions = new Map<
    number,
    { done: number; usedAtMs: number; answers: Map<number, ModelAnswer> }
  >();
  #settings: ClaimSettings = { maxClaims: 0, retentionMs: 0, maxSessions: 0 };
  #retentionSinceMs = 0;
  #lastSession = 0;
  limits: OracleLimits;

  constructor(limits: OracleLimits) {
    this.limits = limits;
  }

  configure(settings: ClaimSettings): void {
    if (this.#settings.retentionMs === 0 && settings.retentionMs > 0) {
      this.#retentionSinceMs = Math.max(this.clock, this.highWater);
    }
    this.#settings = settings;
  }

  /** Returns the new session's ID, unless there is no room. */
  open(): number | undefined {
    if (this.sessions.size >= this.#settings.maxSessions) return undefined;
    this.sessions.set(++this.#lastSession, { done: 0, usedAtMs: this.clock, answers: new Map() });
    return this.#lastSession;
  }

  answer(request: ClaimRequest): ModelAnswer {
    return request.type === "claim" ? this.#answerClaim(request) : this.#answerSession(request);
  }

  /** Answers a request that has neither a claim nor a session. */
  answerPlain(blocks: SequenceGroup): ModelAnswer {
    return this.#findFlaw(blocks) ?? this.#findLimit(blocks) ?? `${this.#take(blocks)}`;
  }

  /** Drops the claims and sessions that have expired. */
  tidy(): void {
    const { retentionMs } = this.#settings;
    for (const [id, { atMs, sinceMs = this.#retentionSinceMs }] of this.claims) {
      if (retentionMs === 0 || atMs + retentionMs > this.clock) continue;
      this.claims.delete(id);
      this.forgottenMs = Math.max(this.forgottenMs, sinceMs, this.clock - retentionMs / 2);
    }
    for (const [id, { usedAtMs }] of this.sessions) {
      if (usedAtMs + 2 * HOUR_MS <= this.clock) this.sessions.delete(id);
    }
  }

  #answerClaim({ blocks, name, sinceMs }: Extract<ClaimRequest, { type: "claim" }>): ModelAnswer {
    if (name === "" || Buffer.byteLength(name) > 256) return "invalid-claim";
    const known = blocks.map(({ key }) => this.claims.get(`${key}\n${name}`));
    const flaw = this.#findFlaw(blocks);
    if (flaw !== undefined) return flaw;
    if (blocks.every(({ count }, at) => known[at]?.count === count)) {
      return `${known.map((claim) => claim?.first)} again`;
    }
    if (known.some((claim) => claim !== undefined)) return "claim-differs";

    const { retentionMs, maxClaims } = this.#settings;
    const latestMs = Math.max(this.clock, this.highWater) + Math.max(retentionMs, HOUR_MS) / 2;
    if ((sinceMs ?? 0) > latestMs) return "claim-from-future";
    const needsDate = retentionMs > 0 || this.forgottenMs > 0;
    if (needsDate && sinceMs === undefined) return "claim-undated";
    if (needsDate && (sinceMs ?? 0) <= this.forgottenMs) return "claim-too-old";
    if (this.claims.size + blocks.length > maxClaims) return "claim-limit";
    const limit = this.#findLimit(blocks);
    if (limit !== undefined) return limit;

    const starts = this.#take(blocks);
    for (const [at, { key, count }] of blocks.entries()) {
      const first = starts[at] ?? -1n;
      this.claims.set(`${key}\n${name}`, { key, name, first, count, atMs: this.clock, sinceMs });
    }
    return `${starts}`;
  }

  #answerSession({ blocks, id, serial, done }: Extract<ClaimRequest, { type: "session" }>) {
    const session = this.sessions.get(id);
    if (session === undefined) return "unknown-session";
    if (serial <= session.done) return "serial-done";
    const known = session.answers.get(serial);
    if (known !== undefined) return /^\d/.test(known) ? `${known} again` : known;
    const acknowledged = done > session.done ? [...session.answers.keys()] : [];
    const dropped = acknowledged.filter((earlier) => earlier <= done);
    if (session.answers.size - dropped.length >= SESSION_ANSWERS) return "answer-limit";
    session.done = Math.max(session.done, done);
    session.usedAtMs = this.clock;
    for (const earlier of dropped) session.answers.delete(earlier);
    const answer = this.answerPlain(blocks);
    session.answers.set(serial, answer);
    return answer;
  }

  #take(blocks: SequenceGroup): bigint[] {
    return blocks.map(({ key, count }) => {
      const start = this.next.get(key) ?? 0n;
      this.next.set(key, start + BigInt(count));
      return start;
    });
  }

  #findLimit(blocks: SequenceGroup): string | undefined {
    const ends = blocks.map(({ key, count }) => (this.next.get(key) ?? 0n) + BigInt(count));
    if (ends.some((end) => end >= 2n ** 64n)) return "sequence-overflow";
    const created = blocks.filter(({ key }) => !this.next.has(key));
    return this.next.size + created.length > this.limits.maxKeys ? "key-limit" : undefined;
  }

  #findFlaw(blocks: SequenceGroup): string | undefined {
    const { maxBatchKeys, maxCount, maxKeyBytes } = this.limits;
    const isLong = (key: string) => Buffer.byteLength(key) > maxKeyBytes;
    if (blocks.length > maxBatchKeys) return "too-many-keys";
    const twice = blocks.find(({ key }, at) => blocks.findIndex((each) => each.key === key) < at);
    if (twice !== undefined) return isLong(twice.key) ? "invalid-key" : "duplicate-key";
    for (const { key, count } of blocks) {
      if (count < 1 || count > maxCount) return "invalid-count";
      if (key === "" || isLong(key)) return "invalid-key";
    }
    return undefined;
  }
}

/**
 * A naive reference model of sequences, claims and sessions, written from the manual. It shares no
 * code with the rules, and keeps everything in plain maps.
 */
import type { SequenceGroup } from "../../../src/oracle/rules/blocks.ts";
import type { ClaimSettings } from "../../../src/oracle/rules/claims/claim.ts";
import type { ClaimRequest } from "../../../src/oracle/rules/claims/commands.ts";

const HOUR_MS = 3_600_000;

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

  configure(settings: ClaimSettings): void {
    if (this.#settings.retentionMs === 0 && settings.retentionMs > 0) {
      this.#retentionSinceMs = Math.max(this.clock, this.highWater);
    }
    this.#settings = settings;
  }

  open(): void {
    if (this.sessions.size >= this.#settings.maxSessions) return;
    this.sessions.set(++this.#lastSession, { done: 0, usedAtMs: this.clock, answers: new Map() });
  }

  answer(request: ClaimRequest): ModelAnswer {
    return request.type === "claim" ? this.#answerClaim(request) : this.#answerSession(request);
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
    const flaw = flawOf(blocks);
    if (flaw !== undefined) return flaw;
    const known = blocks.map(({ key }) => this.claims.get(`${key}\n${name}`));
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

    const starts = this.#take(blocks);
    if (starts === undefined) return "sequence-overflow";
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
    session.done = Math.max(session.done, done);
    session.usedAtMs = this.clock;
    for (const earlier of session.answers.keys()) {
      if (earlier <= session.done) session.answers.delete(earlier);
    }
    const answer = flawOf(blocks) ?? `${this.#take(blocks) ?? "sequence-overflow"}`;
    session.answers.set(serial, answer);
    return answer;
  }

  #take(blocks: SequenceGroup): bigint[] | undefined {
    const starts = blocks.map(({ key }) => this.next.get(key) ?? 0n);
    const ends = blocks.map(({ count }, at) => (starts[at] ?? 0n) + BigInt(count));
    if (ends.some((end) => end >= 2n ** 64n)) return undefined;
    for (const [at, { key }] of blocks.entries()) this.next.set(key, ends[at] ?? 0n);
    return starts;
  }
}

function flawOf(blocks: SequenceGroup): string | undefined {
  if (new Set(blocks.map(({ key }) => key)).size < blocks.length) return "duplicate-key";
  return blocks.some(({ count }) => count === 0) ? "invalid-count" : undefined;
}

/**
 * Deletes the claims that `keepClaimsDays` no longer keeps, and erases the results that
 * `eraseWithinDays` no longer allows. Keys are digests, so the leader walks round the whole table.
 */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import {
  type BookkeepingWrite,
  createBookkeepingRound,
  dropResult,
} from "../../machine/bookkeeping-round.ts";
import { claimRowCodec, readClaimTimes } from "../../machine/claims.ts";
import type { Round } from "../../machine/round.ts";
import type { MachineState } from "../../machine/state.ts";
import { CLAIMS_TABLE } from "../../machine/tables/catalog.ts";
import type { Rows } from "../../machine/tables/rows.ts";
import type { Serving } from "../../server/requests/serving.ts";
import type { Placement } from "./appender.ts";
import type { AppendResult } from "./results.ts";

export interface ClaimSweepParts {
  /** The age at which a claim is deleted, in ms. @defaultValue never */
  readonly claimMs?: number | undefined;
  /** The age at which its result is erased, in ms. @defaultValue never */
  readonly resultMs?: number | undefined;
  readonly append: (round: Round, placement: Placement) => Promise<AppendResult>;
  /** Waits for the machine's rounds that are in flight. */
  readonly drain?: () => Promise<void>;
  readonly serving: Pick<Serving, "getUnconfirmedTs">;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** Returns the wall clock, in ms since 1970. */
  readonly clock: () => number;
  readonly timers: PeerTimers;
}

/** Consecutive claims, which continue with the first one after the last. */
interface ClaimStep {
  readonly claims: readonly (readonly [key: string, stored: string])[];
  /** The key at which the next step begins. */
  readonly next: string;
}

/** The number of claims in one step, during which the event loop is blocked. */
const STEP_CLAIMS = 2_000;
/** The number of due claims in a step from which the next step follows immediately. */
const BACKLOG_CLAIMS = STEP_CLAIMS / 4;
/** The range of the interval between steps. The leader's upkeep has the longest one. */
const INTERVAL_MS = { min: 10, max: 1_000 };
/** The number of times that the sweep visits each claim within the shorter of the two ages. */
const PASSES = 8;
/** The name of the rounds' session, which is not the ID of any disk, start or cluster. */
const SESSION = "claim sweep";

export class ClaimSweep {
  readonly #machine: { readonly state: Readonly<MachineState> };
  readonly #parts: ClaimSweepParts;
  readonly #claimMs: number;
  readonly #resultMs: number;
  /** The key at which the next step begins. */
  #from: string | undefined;
  #dueAt = Number.NEGATIVE_INFINITY;

  constructor(machine: { readonly state: Readonly<MachineState> }, parts: ClaimSweepParts) {
    this.#machine = machine;
    this.#parts = parts;
    this.#claimMs = parts.claimMs ?? Number.POSITIVE_INFINITY;
    this.#resultMs = parts.resultMs ?? Number.POSITIVE_INFINITY;
  }

  /** Whether the leader should call `runStep`. It must check this at least once per second. */
  get isDue(): boolean {
    if (this.#passMs === Number.POSITIVE_INFINITY || !this.#rows?.size) return false;
    return this.#parts.timers.now() >= this.#dueAt;
  }

  async runStep(epoch: Epoch): Promise<void> {
    const { random, clock, timers } = this.#parts;
    // If every process began at the first key, frequent restarts would never reach the last ones.
    this.#from ??= Buffer.of(random() * 256, random() * 256).toString("base64url");
    const { claims, next } = readClaimStep(this.#rows, this.#from);
    const nowMs = clock();
    const due = claims.flatMap(([key, stored]) => (this.#planWrite(key, stored, nowMs) ? key : []));
    if (due.length > 0 && !(await this.#append(due, epoch))) {
      this.#dueAt = timers.now() + INTERVAL_MS.max;
      return;
    }
    this.#from = next;
    const intervalMs = due.length >= BACKLOG_CLAIMS ? 0 : this.#intervalMs;
    this.#dueAt = Math.max(this.#dueAt, timers.now() - INTERVAL_MS.max) + intervalMs;
    // Steps that append nothing would otherwise block the event loop together.
    if (this.isDue) await new Promise<void>((resolve) => timers.soon(resolve));
  }

  get #rows(): Rows | undefined {
    return this.#machine.state.tables.get(CLAIMS_TABLE);
  }

  get #passMs(): number {
    return Math.min(this.#claimMs, this.#resultMs) / PASSES;
  }

  /** The interval at which a pass takes at most `#passMs`, however many claims there are. */
  get #intervalMs(): number {
    const ms = (this.#passMs * STEP_CLAIMS) / (this.#rows?.size ?? 0);
    return Math.min(Math.max(ms, INTERVAL_MS.min), INTERVAL_MS.max);
  }

  /** Returns whether a round has been applied. */
  async #append(keys: readonly string[], epoch: Epoch): Promise<boolean> {
    const { serving, drain, append, clock } = this.#parts;
    // The oracle grants no timestamp from a clock that has jumped beyond `maxClockJumpMs`.
    const taken = await serving.getUnconfirmedTs(1);
    if (!taken.ok) return false;
    await drain?.();
    const nowMs = Math.min(clock(), taken.value.grant.physicalMs);
    const writes = keys.flatMap((key) => this.#planWrite(key, this.#rows?.get(key), nowMs) ?? []);
    if (writes.length === 0) return false;
    const base = this.#machine.state.revision;
    const round = dropResult(createBookkeepingRound(SESSION, base, writes));
    return (await append(round, { base, epoch })).status === "applied";
  }

  #planWrite(key: string, stored: string | undefined, nowMs: number): BookkeepingWrite | undefined {
    if (stored === undefined) return undefined;
    const { timestampMs, nowMs: calledMs } = readClaimTimes(stored);
    if (nowMs - timestampMs >= this.#claimMs) return { table: CLAIMS_TABLE, key, row: undefined };
    if (calledMs === undefined) return undefined;
    // As in a feed, a result that a fast clock has dated must not stay until that date.
    const isMisdated = calledMs > nowMs + this.#resultMs / 4;
    if (nowMs - calledMs < this.#resultMs && !isMisdated) return undefined;
    return { table: CLAIMS_TABLE, key, row: claimRowCodec.encode({ timestampMs }) };
  }
}

export function readClaimStep(rows: Rows | undefined, from: string): ClaimStep {
  const claims: [string, string][] = [];
  for (const start of [from, undefined]) {
    for (const [key, stored] of rows?.entries(start) ?? []) {
      if (claims.length === Math.min(STEP_CLAIMS, rows?.size ?? 0)) {
        return { claims, next: String(key) };
      }
      claims.push([String(key), stored]);
    }
  }
  return { claims, next: from };
}

/**
 * The rounds that the leader has appended without waiting for their outcome. The next round runs as
 * if they had been applied, and its `base` makes it void if one of them is not.
 */

import { TransientSet } from "../../lib/base/collections/transient.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { Round } from "../../machine/round.ts";
import { sizeOfResult } from "../../machine/sessions/call-sessions.ts";
import type { Catalog } from "../../machine/tables/catalog.ts";
import type { AppendResult } from "./results.ts";

/** A round that has been appended, and has no outcome yet. */
interface RoundInFlight {
  readonly round: Round;
  readonly base: number;
  readonly calls: number;
  readonly bytes: number;
  readonly outcome: Promise<AppendResult>;
}

/** The state on which a new round runs. */
export interface StartingPoint {
  /** The revision after `pending`. */
  readonly base: number;
  /** The rounds that are not applied yet, oldest first. */
  readonly pending: readonly Round[];
}

/** The limit for all rounds in flight together, because each new round repeats their writes. */
const IN_FLIGHT_MAX = { calls: 128, bytes: 64 * 1024 };
/**
 * The depth of the pipeline. One round may be in flight for each `msPerRound` of the shortest
 * recent round trip. That time is the network's and the disk's. When the processor is what delays
 * rounds, more of them only add work.
 */
const DEPTH = { msPerRound: 2.5, max: 8 };
/** The amount by which the shortest round trip rises with each round, so that old values expire. */
const FORGETTING_MS = 0.01;

export class Pipeline {
  readonly #timers: PeerTimers;
  /** The rounds in flight, oldest first. */
  readonly #inFlight = new TransientSet<RoundInFlight>();
  /**
   * Whether new rounds may build on those in flight. After a round was void or lost, the others in
   * flight are void too, and a lost one may yet be applied. Rounds then run alone until one of them
   * has been applied.
   */
  #isReliable = false;
  #lastBegunAt = Number.NEGATIVE_INFINITY;
  #roundTripMs = 0;
  #shortestMs = Number.POSITIVE_INFINITY;
  /** Wakes `waitForTurn` when a round has left the pipeline. */
  #onOutcome: (() => void) | undefined;

  constructor(timers: PeerTimers) {
    this.#timers = timers;
  }

  get isEmpty(): boolean {
    return this.#inFlight.size === 0;
  }

  /**
   * Returns the starting point of the next round, or undefined if no round may begin before those
   * in flight have their outcomes.
   */
  findStartingPoint(revision: number): StartingPoint | undefined {
    const rounds = [...this.#inFlight];
    const last = rounds.at(-1);
    if (last === undefined) return { base: revision, pending: [] };
    if (!this.#isReliable) return undefined;
    const pending = rounds.filter(({ base }) => base >= revision).map(({ round }) => round);
    const base = revision + pending.length;
    // Another leader's rounds may have been applied.
    return base === last.base + 1 ? { base, pending } : undefined;
  }

  /** Adds a round. Returns its outcome, which settles after the round has left the pipeline. */
  add(round: Round, base: number, appended: Promise<AppendResult>): Promise<AppendResult> {
    const isAlone = this.isEmpty;
    const begunAt = this.#timers.now();
    const outcome = appended.then((result) => {
      this.#inFlight.delete(added);
      this.#roundTripMs = this.#timers.now() - begunAt;
      if (result.status === "applied") {
        this.#shortestMs = Math.min(this.#shortestMs + FORGETTING_MS, this.#roundTripMs);
        if (isAlone) this.#isReliable = true;
      } else {
        this.#isReliable = false;
      }
      this.#onOutcome?.();
      return result;
    });
    const added = { round, base, outcome, ...measure(round) };
    this.#inFlight.add(added);
    this.#lastBegunAt = begunAt;
    return outcome;
  }

  /** Resolves once the next round of calls should begin. It has one caller at a time. */
  async waitForTurn(): Promise<void> {
    while (!this.isEmpty) {
      const depth = Math.min(DEPTH.max, Math.floor(this.#shortestMs / DEPTH.msPerRound));
      const hasRoom = this.#isReliable && this.#inFlight.size < depth && fits(this.#inFlight);
      // Spreading the rounds over a round trip keeps them from leaving in a burst.
      const leftMs = this.#lastBegunAt + this.#roundTripMs / depth - this.#timers.now();
      if (hasRoom && leftMs <= 0) return;
      let stopTimer: (() => void) | undefined;
      await new Promise<void>((resolve) => {
        this.#onOutcome = resolve;
        if (hasRoom) stopTimer = this.#timers.after(leftMs, resolve);
      });
      stopTimer?.();
    }
  }

  async drain(): Promise<void> {
    while (!this.isEmpty) {
      for (const { outcome } of this.#inFlight) await outcome;
    }
  }
}

/** Whether later rounds can build on this one. It must change only rows, numbers and results. */
export function canPipeline(round: Round, { indexes }: Catalog): boolean {
  if (round.catalog !== undefined || round.clients !== undefined) return false;
  // The steps of a build alternate with single rounds.
  if (indexes.some(({ build }) => build !== undefined && build.problem === undefined)) return false;
  return fits([measure(round)]);
}

function measure({ batches }: Round): Pick<RoundInFlight, "calls" | "bytes"> {
  const size = { calls: 0, bytes: 0 };
  for (const { calls } of batches) {
    size.calls += Math.max(1, calls.length);
    for (const { writes, result } of calls) size.bytes += writes.length + sizeOfResult(result);
  }
  return size;
}

function fits(rounds: Iterable<Pick<RoundInFlight, "calls" | "bytes">>): boolean {
  let calls = 0;
  let bytes = 0;
  for (const round of rounds) {
    calls += round.calls;
    bytes += round.bytes;
  }
  return calls < IN_FLIGHT_MAX.calls && bytes < IN_FLIGHT_MAX.bytes;
}

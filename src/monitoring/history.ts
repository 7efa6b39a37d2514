/**
 * What the status page needs from the past: who led in the last hour, and how fast this node's
 * counters grew. Times are in ms since 1970, and never go back.
 */

import type { Histogram } from "../base/measures.ts";
import { HOUR_MS } from "../format.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";
import { epochNumber, knownLeader } from "./leader.ts";
import type { Readings } from "./metrics/series-types.ts";

/** A time in which this node knew who led. */
export interface Leadership {
  /** `node 2` */
  readonly name: string;
  readonly epoch: string | undefined;
  /**
   * When it began to lead, which is earlier than `fromMs` if this node lost sight of it meanwhile.
   * Absent if it led before this node looked, or may have begun long before `fromMs`.
   */
  readonly sinceMs: number | undefined;
  readonly fromMs: number;
  /** Absent while it lasts. */
  readonly throughMs: number | undefined;
}

/**
 * What this node issued each second, on average since the point before; for the first point, until
 * the next one.
 */
export type TrafficPoint = readonly [atMs: number, timestamps: number, numbers: number];

/** In the last seconds. */
export interface Rates {
  readonly timestamps: number;
  readonly numbers: number;
  readonly calls: number;
}

/** In ms, of the last minute. */
export interface Latency {
  /** How many values there were. */
  readonly count: number;
  readonly median: number;
  /** 99 % of the values are at most this. */
  readonly p99: number;
}

const MINUTE_MS = 60_000;
const RATES_MS = 10_000;
const POINT_MS = 20_000;
/** An election is usually over by then. */
const ELECTION_MS = 5_000;
/** A cluster that elects a leader every few seconds: the oldest are forgotten early. */
const LEADERSHIPS_MAX = 200;

/** Copies, since the readings go on counting. */
interface Sample extends Rates {
  readonly atMs: number;
  readonly connectionsRefused: number;
  readonly logLinesDropped: number;
  readonly sessionsEvicted: number;
  readonly lateMs: number;
  readonly flushes: readonly number[];
  readonly commits: readonly number[];
  readonly confirmations: readonly number[];
}

export class History {
  /** Those of the last minute, and one before it. */
  readonly #minute: Sample[] = [];
  /** One for each `POINT_MS` of the last hour, and one before it. */
  readonly #hour: Sample[] = [];
  readonly #leaderships: Leadership[] = [];

  /** To be called every few seconds. */
  record({ server, process }: Readings, atMs: number): void {
    const { counters, connectionsRefused, disk, commits, confirmations } = server;
    const sample: Sample = {
      atMs,
      timestamps: counters.timestampsIssued,
      numbers: counters.sequenceValuesIssued,
      calls: counters.requests,
      connectionsRefused,
      logLinesDropped: process.logLinesDropped,
      sessionsEvicted: counters.sessionsEvicted,
      lateMs: 1_000 * process.eventLoopDelay.max,
      flushes: [...(disk?.flushes.counts ?? [])],
      commits: [...commits.counts],
      confirmations: [...confirmations.counts],
    };
    this.#minute.push(sample);
    dropBefore(this.#minute, atMs - MINUTE_MS);
    if (atMs - (this.#hour.at(-1)?.atMs ?? 0) >= POINT_MS) this.#hour.push(sample);
    dropBefore(this.#hour, atMs - HOUR_MS);
    this.recordLeader(server, atMs);
  }

  /** Also whenever the leadership may have changed, for the exact time. */
  recordLeader(readings: ServerReadings, atMs: number): void {
    const leader = knownLeader(readings);
    const name = leader?.name;
    const epoch = leader?.epoch === undefined ? undefined : epochNumber(leader.epoch);
    const last = this.#leaderships.at(-1);
    const isOngoing = last !== undefined && last.throughMs === undefined;
    // a node that begins to follow, or steps down, may not know the epoch for a moment
    const isSame = last?.name === name && (last?.epoch ?? epoch) === (epoch ?? last?.epoch);
    if (isOngoing) {
      const change = isSame ? { epoch: last.epoch ?? epoch } : { throughMs: atMs };
      this.#leaderships.splice(-1, 1, { ...last, ...change });
    }
    if (isOngoing ? isSame : name === undefined) return;
    if (name !== undefined) {
      // after a longer time in which none was known, it may have been elected long before
      const sawStart =
        leader?.isThisNode === true ||
        (last !== undefined && atMs - (last.throughMs ?? atMs) <= ELECTION_MS);
      this.#leaderships.push({
        name,
        epoch: isSame ? (epoch ?? last?.epoch) : epoch,
        sinceMs: isSame ? last?.sinceMs : sawStart ? atMs : undefined,
        fromMs: atMs,
        throughMs: undefined,
      });
    }
    const firstKept = this.#leaderships.findIndex(
      ({ throughMs }) => throughMs === undefined || throughMs > atMs - HOUR_MS,
    );
    const surplus = this.#leaderships.length - LEADERSHIPS_MAX;
    this.#leaderships.splice(0, Math.max(firstKept, surplus));
  }

  /** Those that lasted into the hour before `nowMs`, in order. */
  leaderships(nowMs: number): readonly Leadership[] {
    return this.#leaderships.filter(
      ({ throughMs }) => throughMs === undefined || throughMs > nowMs - HOUR_MS,
    );
  }

  /** Of the last hour, in order. */
  get traffic(): readonly TrafficPoint[] {
    if (this.#hour.length < 2) return [];
    return this.#hour.map((sample, index) => {
      const [from, to] = this.#hour.slice(Math.max(0, index - 1));
      const { timestamps, numbers } = growth(from ?? sample, to ?? sample);
      return [Math.round(sample.atMs), Math.round(timestamps), Math.round(numbers)];
    });
  }

  /** `undefined` in the first seconds. */
  get rates(): Rates | undefined {
    const last = this.#minute.at(-1);
    if (last === undefined) return undefined;
    const first = this.#minute.find(({ atMs }) => atMs >= last.atMs - RATES_MS) ?? last;
    return first === last ? undefined : growth(first, last);
  }

  /** `undefined` where nothing was measured in the last minute. */
  latency(
    of: "flushes" | "commits" | "confirmations",
    { bounds }: Pick<Histogram, "bounds">,
  ): Latency | undefined {
    const before = this.#minute[0]?.[of] ?? [];
    const counts = (this.#minute.at(-1)?.[of] ?? []).map(
      (count, bucket) => count - (before[bucket] ?? 0),
    );
    const total = counts.reduce((sum, count) => sum + count, 0);
    if (total === 0) return undefined;
    const valueAt = (share: number): number => 1_000 * quantile(bounds, counts, share * total);
    return { count: total, median: valueAt(0.5), p99: valueAt(0.99) };
  }

  /** The latest that the event loop was in the last minute. */
  get lateMs(): number {
    return Math.max(0, ...this.#minute.map(({ lateMs }) => lateMs));
  }

  /** By how much a counter has grown in the last hour. */
  lost(what: "connectionsRefused" | "logLinesDropped" | "sessionsEvicted"): number {
    return (this.#minute.at(-1)?.[what] ?? 0) - (this.#hour[0]?.[what] ?? 0);
  }
}

/** Keeps the newest of the older ones, since growth is counted from there. */
function dropBefore(samples: Sample[], timeMs: number): void {
  const kept = samples.findIndex(({ atMs }) => atMs > timeMs);
  if (kept > 1) samples.splice(0, kept - 1);
}

function growth(from: Sample, to: Sample): Rates {
  const seconds = (to.atMs - from.atMs) / 1_000;
  return {
    timestamps: (to.timestamps - from.timestamps) / seconds,
    numbers: (to.numbers - from.numbers) / seconds,
    calls: (to.calls - from.calls) / seconds,
  };
}

/**
 * The value that `rank` of the counted ones do not exceed. It is interpolated between the bounds of
 * its bucket; beyond the last bound it is that bound.
 */
function quantile(bounds: readonly number[], counts: readonly number[], rank: number): number {
  let below = 0;
  for (const [bucket, upper] of bounds.entries()) {
    const count = counts[bucket] ?? 0;
    if (count > 0 && below + count >= rank) {
      const lower = bounds[bucket - 1] ?? 0;
      return lower + ((upper - lower) * (rank - below)) / count;
    }
    below += count;
  }
  return bounds.at(-1) ?? 0;
}

/**
 * The history behind the status page: the leaders of the last hour and the rates of this node's
 * counters. Times are in ms since the Unix epoch and never decrease.
 */

import { DURATION_BOUNDS_S, type Histogram } from "../../lib/base/measures.ts";
import { HOUR_MS } from "../../lib/platform/format.ts";
import { knownLeader } from "../findings/leader.ts";
import type { ServerReadings } from "../rpc/readings.ts";
import type { Readings } from "./metrics/series-types.ts";

/** A period during which this node knew of one leader. */
export interface Leadership {
  /** The leader's name, such as `node 2`. */
  readonly name: string;
  readonly epoch: string | undefined;
  /**
   * When the leadership began. It is earlier than `fromMs` if this node temporarily lost contact
   * with the leader. It is absent if this node did not observe the start.
   */
  readonly sinceMs: number | undefined;
  readonly fromMs: number;
  /** Absent while the period continues. */
  readonly throughMs: number | undefined;
}

/**
 * The timestamps and sequence numbers that this node issued per second, averaged since the previous
 * point. The first point uses the interval to the next one.
 */
export type TrafficPoint = readonly [atMs: number, timestamps: number, numbers: number];

/** Per-second rates over the last `RATES_MS`. */
export interface Rates {
  readonly timestamps: number;
  readonly numbers: number;
  readonly calls: number;
}

/** Latencies over the last minute, in ms. */
export interface Latency {
  /** The number of observations. */
  readonly count: number;
  readonly median: number;
  /** The 99th percentile. */
  readonly p99: number;
}

/** This node's calls of one command in the last minute. */
export interface CommandTraffic {
  /** The machine and the command, such as `ledger.issue`. */
  readonly name: string;
  /** Calls per second. */
  readonly rate: number;
  readonly failures: readonly { readonly code: string; readonly count: number }[];
  readonly latency: Latency | undefined;
}

const MINUTE_MS = 60_000;
const RATES_MS = 10_000;
const POINT_MS = 20_000;
/** An election usually finishes within this time. */
const ELECTION_MS = 5_000;
/** Bounds memory if a cluster elects a leader every few seconds. The oldest entries are dropped. */
const LEADERSHIPS_MAX = 200;

/** A copy of the readings, whose counters are live and keep changing. */
interface Sample extends Rates {
  readonly atMs: number;
  readonly connectionsRefused: number;
  readonly logLinesDropped: number;
  readonly sessionsEvicted: number;
  readonly lateMs: number;
  readonly flushes: readonly number[];
  readonly commits: readonly number[];
  readonly confirmations: readonly number[];
  readonly commands: ReadonlyMap<string, CommandSample>;
}

interface CommandSample {
  readonly durations: readonly number[];
  readonly failures: Readonly<Record<string, number>>;
}

export class StatusHistory {
  /** The samples of the last minute, plus the one before them. */
  readonly #minute: Sample[] = [];
  /** One sample per `POINT_MS` of the last hour, plus the one before them. */
  readonly #hour: Sample[] = [];
  readonly #leaderships: Leadership[] = [];

  /** Records a sample. Call it every few seconds. */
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
      commands: new Map(
        server.log?.application?.commands
          .filter(({ durations }) => durations.count > 0)
          .map(({ machine, command, durations, failures }) => [
            `${machine}.${command}`,
            { durations: [...durations.counts], failures: { ...failures } },
          ]),
      ),
    };
    this.#minute.push(sample);
    dropBefore(this.#minute, atMs - MINUTE_MS);
    if (atMs - (this.#hour.at(-1)?.atMs ?? 0) >= POINT_MS) this.#hour.push(sample);
    dropBefore(this.#hour, atMs - HOUR_MS);
    this.recordLeader(server, atMs);
  }

  /** Records the current leader. Call it on every possible change, to capture the exact time. */
  recordLeader(readings: ServerReadings, atMs: number): void {
    const leader = knownLeader(readings);
    const name = leader?.name;
    const epoch = leader?.epoch?.toString();
    const last = this.#leaderships.at(-1);
    const isOngoing = last !== undefined && last.throughMs === undefined;
    // A node that starts following, or steps down, may briefly not know the epoch.
    const isSame = last?.name === name && (last?.epoch ?? epoch) === (epoch ?? last?.epoch);
    if (isOngoing) {
      const change = isSame ? { epoch: last.epoch ?? epoch } : { throughMs: atMs };
      this.#leaderships.splice(-1, 1, { ...last, ...change });
    }
    if (isOngoing ? isSame : name === undefined) return;
    if (name !== undefined) {
      // After a long period without a known leader, this one may have been elected much earlier.
      const sawStart =
        leader?.isThisNode === true ||
        (last !== undefined && atMs - (last.throughMs ?? atMs) <= ELECTION_MS);
      const startMs = sawStart ? atMs : undefined;
      this.#leaderships.push({
        name,
        epoch: isSame ? (epoch ?? last?.epoch) : epoch,
        sinceMs: isSame ? last?.sinceMs : startMs,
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

  /** Returns the leaderships that overlap the hour before `nowMs`, oldest first. */
  leaderships(nowMs: number): readonly Leadership[] {
    return this.#leaderships.filter(
      ({ throughMs }) => throughMs === undefined || throughMs > nowMs - HOUR_MS,
    );
  }

  /** The traffic of the last hour, oldest first. */
  get traffic(): readonly TrafficPoint[] {
    if (this.#hour.length < 2) return [];
    return this.#hour.map((sample, index) => {
      const [from, to] = this.#hour.slice(Math.max(0, index - 1));
      const { timestamps, numbers } = growth(from ?? sample, to ?? sample);
      return [Math.round(sample.atMs), Math.round(timestamps), Math.round(numbers)];
    });
  }

  /** The current rates, or `undefined` until there are two samples. */
  get rates(): Rates | undefined {
    const last = this.#minute.at(-1);
    if (last === undefined) return undefined;
    const first = this.#minute.find(({ atMs }) => atMs >= last.atMs - RATES_MS) ?? last;
    return first === last ? undefined : growth(first, last);
  }

  /** Returns the latency over the last minute, or `undefined` if nothing was measured. */
  latency(
    of: "flushes" | "commits" | "confirmations",
    { bounds }: Pick<Histogram, "bounds">,
  ): Latency | undefined {
    return findLatency(bounds, this.#minute[0]?.[of], this.#minute.at(-1)?.[of]);
  }

  /** The commands that this node has called since it started. */
  get commands(): readonly CommandTraffic[] {
    const first = this.#minute[0];
    const last = this.#minute.at(-1);
    if (first === undefined || last === undefined || first.atMs === last.atMs) return [];
    return [...last.commands].map(([name, { durations, failures }]) => {
      const before = first.commands.get(name);
      const latency = findLatency(DURATION_BOUNDS_S, before?.durations, durations);
      const recent = Object.entries(failures)
        .map(([code, count]) => ({ code, count: count - (before?.failures[code] ?? 0) }))
        .filter(({ count }) => count > 0);
      const rate = (1_000 * (latency?.count ?? 0)) / (last.atMs - first.atMs);
      return { name, rate, failures: recent, latency };
    });
  }

  /** The maximum event loop delay in the last minute, in ms. */
  get lateMs(): number {
    return Math.max(0, ...this.#minute.map(({ lateMs }) => lateMs));
  }

  /** Returns the increase of a counter over the last hour. */
  lost(what: "connectionsRefused" | "logLinesDropped" | "sessionsEvicted"): number {
    return (this.#minute.at(-1)?.[what] ?? 0) - (this.#hour[0]?.[what] ?? 0);
  }
}

/** Drops samples before `timeMs`, except the latest one, which is the baseline for rates. */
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

/** Summarises the observations between two copies of a histogram's counts. */
function findLatency(
  bounds: readonly number[],
  before: readonly number[] = [],
  after: readonly number[] = [],
): Latency | undefined {
  const counts = after.map((count, bucket) => count - (before[bucket] ?? 0));
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return undefined;
  const valueAt = (share: number): number => 1_000 * quantile(bounds, counts, share * total);
  return { count: total, median: valueAt(0.5), p99: valueAt(0.99) };
}

/**
 * Estimates the value at `rank` by interpolating within its bucket. Beyond the last bound, it
 * returns that bound.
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

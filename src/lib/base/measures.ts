/** Distributions of measured values, cheap enough to update on every call of a hot path. */

/** Counts values in buckets. */
export class Histogram {
  /** The inclusive upper bounds of the buckets, in ascending order. */
  readonly bounds: readonly number[];
  /** The non-cumulative count of each bucket. The last counts values above the highest bound. */
  readonly counts: number[];
  sum = 0;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = new Array<number>(bounds.length + 1).fill(0);
  }

  get count(): number {
    return this.counts.reduce((total, each) => total + each, 0);
  }

  observe(value: number): void {
    let bucket = 0;
    while (value > (this.bounds[bucket] ?? Number.POSITIVE_INFINITY)) bucket += 1;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.sum += value;
  }
}

/** Buckets for disk and network latencies: 100 us to 26 s, doubling each time. */
export const DURATION_BOUNDS_S: readonly number[] = Array.from(
  { length: 19 },
  (_, index) => 0.0001 * 2 ** index,
);

/** Retains the most recent values of an infrequent measurement, for exact quantiles. */
export class RecentValues {
  readonly #values: number[] = [];
  #next = 0;
  count = 0;
  sum = 0;

  observe(value: number): void {
    this.#values[this.#next] = value;
    this.#next = (this.#next + 1) % RECENT_MAX;
    this.count += 1;
    this.sum += value;
  }

  /** Returns a value for each of `quantiles` (0 to 1), or an empty list if nothing was observed. */
  quantiles(quantiles: readonly number[]): readonly number[] {
    const sorted = this.#values.toSorted((a, b) => a - b);
    if (sorted.length === 0) return [];
    return quantiles.map(
      (quantile) => sorted[Math.max(0, Math.ceil(quantile * sorted.length) - 1)] ?? 0,
    );
  }
}

const RECENT_MAX = 512;

/** Measures the writes to a disk. Only one write may be in flight at a time. */
export class DiskMeter {
  readonly #flushes = new Histogram(DURATION_BOUNDS_S);
  readonly #now: () => number;
  #writingSince: number | undefined;
  /** Free space, as last measured. */
  freeBytes: number | undefined;

  /** @param now Returns the time of a monotonic clock, in ms. */
  constructor(now: () => number) {
    this.#now = now;
  }

  begin(): void {
    this.#writingSince = this.#now();
  }

  end(): void {
    if (this.#writingSince === undefined) return;
    this.#flushes.observe((this.#now() - this.#writingSince) / 1000);
    this.#writingSince = undefined;
  }

  get readings(): DiskReadings {
    return {
      flushes: this.#flushes,
      writingForMs: this.#writingSince === undefined ? 0 : this.#now() - this.#writingSince,
      freeBytes: this.freeBytes,
    };
  }
}

/** The counters and measurements of a log node since it started. */
export interface LogReadings {
  readonly disk: DiskReadings;
  /** The snapshots that this node took of its state machine, excluding those from peers. */
  readonly snapshots: { readonly taken: number; readonly failed: number };
  /** The entry formats. A leader uses a format only if all members support it. */
  readonly formats: {
    /** The lowest and highest formats that this node supports. */
    readonly min: number;
    readonly max: number;
    /** The highest format that all members are known to support. */
    readonly common: number;
  };
}

/** Measurements of the disk to which commands are written. */
export interface DiskReadings {
  /** The durations of writes, including their flush, in seconds. */
  readonly flushes: Histogram;
  /** How long the current write has been in flight, in ms, or 0 if there is none. */
  readonly writingForMs: number;
  /** The most recently measured free space, or `undefined` before the first measurement. */
  readonly freeBytes: number | undefined;
}

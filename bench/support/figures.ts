/** The results of a measurement, and functions that summarise several measurements. */
import { cpus } from "node:os";

export interface Measurement {
  /** All calls that were made, including those before the timing began. */
  readonly calls: number;
  readonly perSecond: number;
  readonly p50Us: number;
  readonly p99Us: number;
  /** The duration of every call, if the load has a fixed arrival rate. */
  readonly latenciesUs?: readonly number[] | undefined;
  /** The CPU time per call, if the client and the server are separate processes. */
  readonly clientCpuUs?: number;
  readonly serverCpuUs?: number;
  /** The resident memory of the largest node afterwards, if the callers are in a node. */
  readonly serverRssMib?: number;
  /** For each call, if the side counts them. */
  readonly bytesWritten?: number;
  readonly flushesPerRequest: number;
  /** Cores used by other processes during the measurement. */
  readonly otherCores: number;
}

export function percentiles(latenciesUs: Float64Array): {
  readonly p50Us: number;
  readonly p99Us: number;
} {
  const sorted = latenciesUs.sort();
  return { p50Us: findPercentile(sorted, 0.5), p99Us: findPercentile(sorted, 0.99) };
}

export function findPercentile(sorted: Float64Array, part: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? Number.NaN;
}

/** The name of a figure that is a number. */
export type Figure = Exclude<keyof Measurement, "latenciesUs">;

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}

/** The median of each figure. */
export function medians(list: readonly Measurement[]): Measurement {
  const of = (name: Figure): number => median(list.map((each) => each[name] ?? Number.NaN));
  return {
    calls: of("calls"),
    perSecond: of("perSecond"),
    p50Us: of("p50Us"),
    p99Us: of("p99Us"),
    clientCpuUs: of("clientCpuUs"),
    serverCpuUs: of("serverCpuUs"),
    serverRssMib: of("serverRssMib"),
    bytesWritten: of("bytesWritten"),
    flushesPerRequest: of("flushesPerRequest"),
    otherCores: of("otherCores"),
  };
}

/**
 * Returns the median ratio of the second side to the first. Each ratio is computed within one
 * round, so that a temporary slowdown of the machine affects both sides.
 */
export function medianRatio(figure: Figure, rounds: readonly (readonly Measurement[])[]): number {
  return median(ratios(figure, rounds));
}

/** Returns the ratio of the second side to the first for each round. */
export function ratios(
  figure: Figure,
  rounds: readonly (readonly Measurement[])[],
): readonly number[] {
  return rounds.map(
    ([first, second]) => (second?.[figure] ?? Number.NaN) / (first?.[figure] ?? Number.NaN),
  );
}

/** Rounds to three significant digits. Returns `undefined` for a value that was not measured. */
export function round3(value: number | undefined): number | undefined {
  return value === undefined || Number.isNaN(value) ? undefined : Number(value.toPrecision(3));
}

/** Returns the CPU time of this process in microseconds. */
export function processCpuUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/** Returns the CPU time of all processes on the machine in microseconds. */
export function machineCpuUs(): number {
  return (
    cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0) *
    1000
  );
}

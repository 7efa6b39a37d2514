/** Readings about the process itself. */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { DescriptorWatch } from "../../lib/net/descriptors.ts";
import { listReloads } from "../../lib/net/watched-files.ts";

/** The resource usage of the server's process. */
export interface ProcessReadings {
  /** When the process started, in ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** The CPU time used since the process started. */
  readonly cpuSeconds: number;
  readonly residentBytes: number;
  readonly heapUsedBytes: number;
  readonly openDescriptors: number | undefined;
  readonly maxDescriptors: number | undefined;
  /**
   * The median, 99th percentile and maximum event loop delay since the last reading, in seconds.
   */
  readonly eventLoopDelay: { readonly p50: number; readonly p99: number; readonly max: number };
  /** The number of log lines dropped because the reader of the output was too slow. */
  readonly logLinesDropped: number;
  /** The files that the process reloads when they change, and whether it is refusing a change. */
  readonly reloads?: readonly { readonly name: string; readonly hasFailed: boolean }[] | undefined;
}

/** The sampling interval for the event loop delay, in ms. */
const DELAY_EVERY_MS = 20;

/** Shared by all watches, because counting descriptors can be slow. */
const DESCRIPTORS = new DescriptorWatch();

/**
 * Collects process readings. Each reader needs a separate instance, because a reading resets the
 * event loop delay histogram.
 */
export class ProcessWatch {
  readonly #delay = monitorEventLoopDelay({ resolution: DELAY_EVERY_MS });
  readonly #logLinesDropped: () => number;

  constructor({
    logLinesDropped = () => 0,
  }: { logLinesDropped?: (() => number) | undefined } = {}) {
    this.#logLinesDropped = logLinesDropped;
    this.#delay.enable();
  }

  read(): ProcessReadings {
    const { user, system } = process.cpuUsage();
    const { heapUsed, rss } = process.memoryUsage();
    const descriptors = DESCRIPTORS.read();
    // The measured times include the sampling interval.
    const late = (nanoseconds: number): number =>
      Math.max(0, nanoseconds / 1e9 - DELAY_EVERY_MS / 1e3);
    const hasMeasured = this.#delay.max > 0;
    const eventLoopDelay = hasMeasured
      ? {
          p50: late(this.#delay.percentile(50)),
          p99: late(this.#delay.percentile(99)),
          max: late(this.#delay.max),
        }
      : { p50: 0, p99: 0, max: 0 };
    this.#delay.reset();
    return {
      startedAtMs: performance.timeOrigin,
      cpuSeconds: (user + system) / 1e6,
      residentBytes: rss,
      heapUsedBytes: heapUsed,
      openDescriptors: descriptors?.open,
      maxDescriptors: descriptors?.limit,
      eventLoopDelay,
      logLinesDropped: this.#logLinesDropped(),
      reloads: listReloads(),
    };
  }

  close(): void {
    this.#delay.disable();
  }
}

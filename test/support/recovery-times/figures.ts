/** Measures the effect of a fault on users, as a duration. */
import { COMMAND_EVERY_MS, type TimedCluster } from "./timed-cluster.ts";

/** By default, a measurement ends at this time, even if the cluster has not recovered. */
export const LIMIT_MS = 300_000;

export interface Figure {
  readonly label: string;
  /** An increase of at most this much never counts as a regression. */
  readonly negligibleMs: number;
  /** @returns the figure in ms, up to `limitMs` */
  measure(cluster: TimedCluster, limitMs: number): Promise<number>;
}

/** The time until a command is applied. */
export const NO_SERVICE: Figure = {
  label: "no service",
  negligibleMs: 2_000,
  measure: (cluster, limitMs) =>
    timeUntil(cluster, limitMs, (latencies) => latencies.some(Number.isFinite)),
};

/** The time until a command takes less than 300 ms. */
export const STAYS_SLOW: Figure = {
  label: "stays slow",
  negligibleMs: 2_000,
  measure: (cluster, limitMs) =>
    timeUntil(cluster, limitMs, (latencies) => latencies.some((ms) => ms < 300)),
};

/** The part of 40 s in which commands fail, or take more than 2 s. */
export const LOST: Figure = {
  label: "lost of 40",
  negligibleMs: 2_000,
  async measure(cluster) {
    const latencies = await cluster.drive(40_000);
    await cluster.wait(2_000);
    return latencies.filter((ms) => ms > 2_000).length * COMMAND_EVERY_MS;
  },
};

/** The median latency of the commands that are sent within 10 s. */
export const MEDIAN: Figure = {
  label: "median command",
  negligibleMs: 50,
  async measure(cluster, limitMs) {
    const latencies = await cluster.drive(10_000);
    await cluster.wait(10_000);
    const sorted = [...latencies].sort((a, b) => a - b);
    return Math.min(limitMs, sorted[Math.floor(sorted.length / 2)] ?? limitMs);
  },
};

/** The time until every node has applied what was decided when the measurement began. */
export const CATCH_UP: Figure = {
  label: "catch-up",
  negligibleMs: 2_000,
  measure(cluster, limitMs) {
    const nodes = cluster.runningNodes;
    const goal = Math.max(...nodes.map((node) => node.status().decidedThrough ?? 0));
    return timeUntil(cluster, limitMs, () =>
      nodes.every((node) => (node.status().appliedThrough ?? 0) >= goal),
    );
  },
};

async function timeUntil(
  cluster: TimedCluster,
  limitMs: number,
  isDone: (latencies: readonly number[]) => boolean,
): Promise<number> {
  const latencies = await cluster.drive(limitMs, isDone);
  return latencies.length * COMMAND_EVERY_MS;
}

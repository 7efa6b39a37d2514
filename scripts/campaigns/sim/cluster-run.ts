/** Runs one cluster simulation for `npm run sim` and `npm run nightly`. */
import type { Profile } from "../../../src/testing/cluster/settings.ts";
import {
  type ClusterReport,
  simulateCluster,
} from "../../../test/support/simulators/cluster/simulation.ts";

/** The statistics of a run whose distribution over many runs is reported. */
export const FIGURES = [
  "events",
  "decided",
  "leaderChanges",
  "campaigns",
  "maxRound",
  "coreSettledMs",
  "convergedMs",
  "undecidedKeys",
] as const satisfies readonly (keyof ClusterReport)[];
export type Figure = (typeof FIGURES)[number];
/** The values of `FIGURES` in one run, in that order. */
export type RunFigures = readonly number[];

export function figuresOf(report: ClusterReport): RunFigures {
  return FIGURES.map((figure) => report[figure]);
}

export function valuesOf(figure: Figure, runs: readonly RunFigures[]): readonly number[] {
  return runs.map((run) => run[FIGURES.indexOf(figure)] ?? 0);
}

/** A run that stays below these thresholds tests little. Reports count such runs. */
export const BUSY_RUN = { decided: 200, leaderChanges: 2 } as const;

/** Every 50th seed runs twice, to show that a seed determines its run. */
export const REPEAT_EVERY = 50;

/**
 * @throws SimulationFailure if the run fails
 * @throws Error if a repeated run produces a different trace
 */
export function runCluster(seed: number, profile: Profile): ClusterReport {
  const report = simulateCluster({ seed, profile });
  if (
    seed % REPEAT_EVERY === 0 &&
    simulateCluster({ seed, profile }).traceHash !== report.traceHash
  ) {
    throw new Error(`seed ${seed}, profile ${profile}: a second run produced a different trace`);
  }
  return report;
}

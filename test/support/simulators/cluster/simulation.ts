/**
 * Simulates the log with a simple state machine and clients, and checks that the clients' results
 * are linearizable. The first violation ends the run, with the seed that reproduces it.
 */

import { failRun } from "../../../../src/testing/cluster/failure.ts";
import { type ClusterObserver, Violation } from "../../../../src/testing/cluster/observed.ts";
import { type Counts, Run, type RunReport } from "../../../../src/testing/cluster/run.ts";
import {
  type ClusterSettings,
  drawSettings,
  type Profile,
} from "../../../../src/testing/cluster/settings.ts";
import type { TraceListener } from "../../../../src/testing/cluster/trace/trace.ts";
import { checkLinearizability, formatHistory } from "../checkers/linearizability.ts";
import { Workload } from "./workload.ts";

export interface SimulationOptions {
  readonly seed: number;
  /** @defaultValue "default" */
  readonly profile?: Profile | undefined;
  /** @defaultValue the result of `drawSettings` for this seed and profile */
  readonly settings?: ClusterSettings | undefined;
  /** Further checks, in addition to the safety checker. */
  readonly observers?: readonly ClusterObserver[] | undefined;
  /** Receives every event of the run: see `TraceRecorder`. */
  readonly trace?: TraceListener | undefined;
}

export interface ClusterReport extends RunReport {
  readonly seed: number;
  readonly profile: Profile;
  readonly settings: ClusterSettings;
  readonly requests: Counts<"ok" | "notApplied" | "unknown" | "readsFailed">;
  /** The number of keys for which the linearizability checker reached its limit. */
  readonly undecidedKeys: number;
}

/**
 * Runs one simulation to its end.
 * @throws SimulationFailure, or an OracleError TSO_INVALID_OPTION for invalid settings
 */
export function simulateCluster(options: SimulationOptions): ClusterReport {
  const { seed, profile = "default", observers, trace } = options;
  const settings = options.settings ?? drawSettings(seed, profile);
  const users = (...[cluster, safety, prng]: ConstructorParameters<typeof Workload>): Workload =>
    new Workload(cluster, safety, prng);
  const run = new Run({ seed, settings, observers, trace, users });
  try {
    const steps = run.run();
    let step = steps.next();
    while (step.done !== true) step = steps.next();
    const undecidedKeys = checkHistory(run);
    return { seed, profile, settings, ...step.value, requests: run.users.counts, undecidedKeys };
  } catch (error) {
    const again = `simulateCluster({ seed: ${seed}, profile: "${profile}" })`;
    throw failRun(run, { seed, profile, settings, again, cause: error });
  }
}

/** @returns the number of keys for which the checker reached its limit */
function checkHistory({ users, processes }: Run<Workload>): number {
  const [reader] = processes;
  if (reader !== undefined) users.readAll(reader);
  const verdict = checkLinearizability(users.operations());
  if (verdict.type === "violation") {
    throw new Violation(
      "linearizability",
      `some order of these operations explains their results:\n${formatHistory(verdict.excerpt)}`,
      { key: verdict.key },
    );
  }
  return verdict.type === "undecided" ? verdict.keys.length : 0;
}

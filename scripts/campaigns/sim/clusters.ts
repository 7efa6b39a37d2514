/** Simulates clusters with consecutive seeds, and prints statistics about the runs. */
import { inspect } from "node:util";
import { SimulationFailure } from "../../../src/testing/cluster/failure.ts";
import type { Profile } from "../../../src/testing/cluster/settings.ts";
import type { ClusterReport } from "../../../test/support/simulators/cluster/simulation.ts";
import {
  BUSY_RUN,
  FIGURES,
  figuresOf,
  type RunFigures,
  runCluster,
  valuesOf,
} from "./cluster-run.ts";
import { distributionTable } from "./distribution.ts";
import { replayCommands, writeFailureFile } from "./failure-file.ts";
import type { SeedRange } from "./options.ts";

/** Simulates seed 1 of all profiles, then seed 2 of all profiles, and so on. */
export function simulateClusters(
  { first, count, seconds }: SeedRange,
  profiles: readonly Profile[],
): void {
  const startedAt = performance.now();
  const endsAt = startedAt + seconds * 1000;
  const runs = new Map(profiles.map((profile) => [profile, [] as RunFigures[]]));
  const total = { seeds: 0, events: 0 };
  const elapsedMs = (): number => performance.now() - startedAt;
  const speed = (): number => Math.round((1000 * total.events) / elapsedMs());
  let shownAt = startedAt;
  for (let seed = first; seed < first + count && performance.now() < endsAt; seed++) {
    for (const [profile, ofProfile] of runs) {
      const report = runOrExit(seed, profile);
      ofProfile.push(figuresOf(report));
      total.seeds += 1;
      total.events += report.events;
    }
    if (performance.now() - shownAt > (process.stdout.isTTY ? 200 : 5_000)) {
      shownAt = performance.now();
      showProgress(
        `seed ${seed}: ${total.seeds} runs, ${total.events} events, ${speed()} per second`,
      );
    }
  }
  if (process.stdout.isTTY) process.stdout.write("\r\x1b[K");
  for (const [profile, ofProfile] of runs) printProfile(profile, ofProfile);
  console.log(
    JSON.stringify({
      simulation: "cluster",
      from: first,
      seconds: Math.round(elapsedMs() / 100) / 10,
      ...total,
      eventsPerSecond: speed(),
      violations: 0,
    }),
  );
}

function showProgress(line: string): void {
  if (process.stdout.isTTY) process.stdout.write(`\r\x1b[K${line}`);
  else console.log(line);
}

function printProfile(profile: Profile, runs: readonly RunFigures[]): void {
  if (runs.length === 0) return;
  console.log(`${profile}: ${runs.length} runs`);
  console.log(distributionTable(FIGURES.map((figure) => [figure, valuesOf(figure, runs)])));
  for (const figure of ["decided", "leaderChanges"] as const) {
    const few = valuesOf(figure, runs).filter((value) => value < BUSY_RUN[figure]).length;
    console.log(`  runs with fewer than ${BUSY_RUN[figure]} ${figure}: ${few}`);
  }
}

function runOrExit(seed: number, profile: Profile): ClusterReport {
  try {
    return runCluster(seed, profile);
  } catch (error) {
    if (process.stdout.isTTY) process.stdout.write("\n");
    if (error instanceof SimulationFailure) printFailure(error);
    else console.error(error);
    process.exit(1);
  }
}

function printFailure(failure: SimulationFailure): void {
  const { seed, profile, settings, cause, again } = failure;
  const file = writeFailureFile(failure);
  console.error(`seed ${seed}, profile ${profile}:`);
  console.error(inspect(cause, { depth: 8 }));
  console.error(`settings: ${JSON.stringify(settings)}`);
  console.error(`run it again: ${again}`);
  console.error(replayCommands(file));
  console.error(`shrink it: npm run sim -- --shrink ${file}`);
}

/**
 * Simulates clusters and single nodes in virtual time, one run for each seed (docs/guides/simulator.md).
 * The first run that fails ends the program: it prints what was violated and the commands that
 * repeat, print, draw and shrink that run, whose settings are in
 * `sim-failure-<profile>-<seed>.json`.
 *
 *     npm run sim -- [--seeds N] [--from S] [--seconds N] [--profile P] [--single-node]
 *     npm run sim -- --replay FILE [--html OUT] [--events N]
 *     npm run sim -- --shrink SEED|FILE [--profile P]
 *
 *     --seeds N        simulates N seeds of each profile
 *     --from S         begins with seed S, 1 by default; --seed S is the same
 *     --seconds N      begins no run after N seconds, 60 by default where --seeds is not given
 *     --profile P      simulates clusters of one profile only, not of all but `calm`
 *     --single-node    simulates single nodes with their oracle, not clusters
 *     --replay FILE    prints all events of a failed run, or repeats the steps that a stopped node
 *                      recorded
 *     --html OUT       writes the events to a page instead of printing them (docs/guides/simulator.md)
 *     --events N       keeps the last N events for that page, 30,000 by default
 *     --shrink WHAT    looks for the smallest run that fails like this seed or this failure file
 *
 * With --seconds and neither --seeds nor --profile, single nodes get a quarter of the time and
 * clusters the rest.
 */
import { parseArgs } from "node:util";
import { simulateClusters } from "./sim/clusters.ts";
import { exitWithUsageError, numberOption, type SeedRange, selectProfiles } from "./sim/options.ts";
import { replay } from "./sim/replay.ts";
import { shrink } from "./sim/shrink.ts";
import { simulateSingleNodes } from "./sim/single-nodes.ts";

const { values } = parseArgs({
  options: {
    seconds: { type: "string" },
    seeds: { type: "string" },
    from: { type: "string" },
    seed: { type: "string" },
    profile: { type: "string" },
    replay: { type: "string" },
    html: { type: "string" },
    events: { type: "string" },
    shrink: { type: "string" },
    "single-node": { type: "boolean" },
  },
});

if (values.replay !== undefined) {
  replay(values.replay, { html: values.html, maxEvents: maxEvents() });
} else if ((values.html ?? values.events) !== undefined) {
  exitWithUsageError("--html and --events need --replay FILE");
} else if (values.shrink !== undefined) {
  shrink(values.shrink, selectProfiles(values.profile));
} else {
  await simulate();
}

async function simulate(): Promise<void> {
  const range: SeedRange = {
    first: numberOption("from", values.from ?? values.seed) ?? 1,
    count: numberOption("seeds", values.seeds) ?? Number.POSITIVE_INFINITY,
    seconds:
      numberOption("seconds", values.seconds) ??
      (values.seeds === undefined ? 60 : Number.POSITIVE_INFINITY),
  };
  const profiles = selectProfiles(values.profile);
  if (values["single-node"] === true) return simulateSingleNodes(range);
  if (values.seconds === undefined || (values.seeds ?? values.profile) !== undefined)
    return simulateClusters(range, profiles);
  await simulateSingleNodes({ ...range, seconds: range.seconds / 4 });
  simulateClusters({ ...range, seconds: (range.seconds * 3) / 4 }, profiles);
}

function maxEvents(): number | undefined {
  if (values.events === undefined) return undefined;
  const count = Number(values.events);
  return Number.isSafeInteger(count) && count > 0
    ? count
    : exitWithUsageError(`--events ${values.events} is not a whole number from 1`);
}

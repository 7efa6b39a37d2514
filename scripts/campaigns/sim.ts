/**
 * Simulates clusters and single nodes in virtual time, with one run per seed
 * (docs/internals/testing.md). Stops at the first failed run, saves its settings in
 * `sim-failure-<profile>-<seed>.json`, and prints the violation and the commands that repeat,
 * print, draw and shrink the run.
 *
 *     npm run sim -- [--seeds N] [--from S] [--seconds N] [--profile P] [--single-node]
 *     npm run sim -- --replay FILE [--html OUT] [--events N]
 *     npm run sim -- --shrink SEED|FILE [--profile P]
 *
 *     --seeds N        simulates N seeds of each profile
 *     --from S         starts with seed S, 1 by default; --seed S is an alias
 *     --seconds N      starts no new run after N seconds; 60 by default unless --seeds is given
 *     --profile P      simulates only one cluster profile, instead of all except `calm`
 *     --single-node    simulates single nodes with their oracle, not clusters
 *     --replay FILE    prints all events of a failed run, or repeats the steps that a stopped node
 *                      recorded
 *     --html OUT       writes the events to an HTML page instead of printing them
 *     --events N       keeps the last N events for that page, 30,000 by default
 *     --shrink WHAT    searches for the smallest run that fails like this seed or failure file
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
  if (values.seconds === undefined || (values.seeds ?? values.profile) !== undefined) {
    return simulateClusters(range, profiles);
  }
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

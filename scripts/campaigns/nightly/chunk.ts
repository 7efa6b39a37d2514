/**
 * Simulates COUNT seeds of one profile in a separate process, and writes the statistics and
 * coverage marks of the runs to OUTPUT. Exits with 1 at the first failed run, after saving its
 * settings in `sim-failure-<profile>-<seed>.json`.
 *
 *     tsx scripts/campaigns/nightly/chunk.ts PROFILE FROM COUNT OUTPUT
 */
import { inspect } from "node:util";
import { countMarks } from "../../../src/paxos/core/marks.ts";
import { SimulationFailure } from "../../../src/testing/cluster/failure.ts";
import type { Profile } from "../../../src/testing/cluster/settings.ts";
import { figuresOf, type RunFigures, runCluster } from "../sim/cluster-run.ts";
import { writeFailureFile } from "../sim/failure-file.ts";
import { type Chunk, writeWhole } from "./results.ts";

const [profile, from = "", count = "", output = ""] = process.argv.slice(2) as [
  Profile,
  string,
  string,
  string,
];
const startedAt = performance.now();
const marks = countMarks();
const runs: RunFigures[] = [];

try {
  for (let seed = Number(from); seed < Number(from) + Number(count); seed++) {
    runs.push(figuresOf(runCluster(seed, profile)));
  }
  const chunk: Chunk = {
    profile,
    from: Number(from),
    seconds: (performance.now() - startedAt) / 1000,
    runs,
    marks: Object.fromEntries(marks.counts),
  };
  writeWhole(output, chunk);
} catch (error) {
  if (error instanceof SimulationFailure) writeFailureFile(error);
  console.error(inspect(error, { depth: 8 }));
  process.exitCode = 1;
}

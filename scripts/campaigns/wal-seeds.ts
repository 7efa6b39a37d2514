/**
 * Replays the disk writes of simulated clusters with the real wal storage engine on a faulty disk
 * (test/support/disk/wal-tape.ts). Each power cut drops, keeps or tears unflushed bytes.
 * Afterwards, the wal must recover the state that the simulated process started with.
 *
 *     npx tsx scripts/campaigns/wal-seeds.ts [--seeds N] [--from S] [--seconds N] [--profile P]
 *
 *     --seeds N      simulates N seeds of each profile; all that fit the time by default
 *     --from S       starts with seed S, 1 by default
 *     --seconds N    starts no new seed after N seconds; no limit by default
 *     --profile P    simulates only one profile, instead of all except `calm`
 */
import { parseArgs } from "node:util";
import type { Profile } from "../../src/testing/cluster/settings.ts";
import { playRun } from "../../test/support/disk/wal-tape.ts";
import { numberOption, selectProfiles } from "./sim/options.ts";

const { values } = parseArgs({
  options: {
    profile: { type: "string" },
    from: { type: "string", default: "1" },
    seeds: { type: "string", default: "Infinity" },
    seconds: { type: "string", default: "Infinity" },
  },
});
const from = numberOption("from", values.from);
const profiles = selectProfiles(values.profile);

const startedAt = performance.now();
const elapsed = (): number => (performance.now() - startedAt) / 1000;
const totals = new Map<
  Profile,
  { runs: number; starts: number; writes: number; kept: number; lost: number; torn: number }
>();
const end = from + numberOption("seeds", values.seeds);
for (let seed = from; seed < end && elapsed() < numberOption("seconds", values.seconds); seed++) {
  for (const profile of profiles) {
    const total = totals.get(profile) ?? {
      runs: 0,
      starts: 0,
      writes: 0,
      kept: 0,
      lost: 0,
      torn: 0,
    };
    totals.set(profile, total);
    try {
      const report = await playRun(seed, profile);
      total.runs += 1;
      for (const name of ["starts", "writes", "kept", "lost", "torn"] as const) {
        total[name] += report[name];
      }
    } catch (error) {
      console.error(
        `seed ${seed}, profile ${profile}; run it again: npx tsx scripts/campaigns/wal-seeds.ts --profile ${profile} --from ${seed} --seeds 1`,
      );
      throw error;
    }
  }
  if ((seed - from) % 500 === 499) console.log(`seed ${seed}: ${Math.round(elapsed())} s`);
}
for (const [profile, total] of totals) console.log(JSON.stringify({ profile, from, ...total }));

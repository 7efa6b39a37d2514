/**
 * Simulates an application's whole life cycle. `npm run life` runs more seeds. Add a scenario to
 * `test/unit/app` for each failure found, because a seed's run changes with the timing.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MARKS } from "../../support/life/marks.ts";
import { type Action, drawRestores, simulateLife } from "../../support/life/simulation.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";
import { isNightly, nightlyOnly, seedsUpTo } from "../../support/seeds.ts";

test.each(isNightly ? seedsUpTo(12) : [1])(
  "every operation that reports success agrees with the model, with seed %i",
  async (seed) => {
    await simulateLife(seed);
  },
);

/** Actions that every run covers, whichever ones the seeds above draw. */
const COMBINATIONS: readonly (readonly [string, readonly Action[]])[] = [
  ["a clock jump neither prunes nor prolongs a base", ["migrate", "turn a clock", "age"]],
  ["another cluster's archive is refused", ["share a directory", "start a drill"]],
  ["a marked drill leaves no trace", ["start a marked drill", "lose all disks"]],
  ["a recovery uses the freshest copy", ["lose two disks", "lose all disks"]],
  ["reverts keep the books right", ["revert transfers", "restore a point", "revert transfers"]],
  ["no caller stops the others", ["run a bulk job", "query slowly", "overload"]],
  ["a retired machine and a copy are complete", ["retire", "copy a live archive"]],
  ["rolled-back data volumes repeat no archived number", ["roll back volumes"]],
  ["a bucket that has received two archives restores the newer one", ["replace an archive"]],
  ["an old backup repeats no number of newer archives", ["restore an old backup"]],
  ["a recovery repeats no archived number from getSeq", ["recover a stale disk"]],
  ["old nodes issue nothing alongside their restored successor", ["start old nodes"]],
  ["a healthy majority keeps serving when one member is restored", ["restore one member"]],
  ["a deleted value leaves every disk", ["erase a row"]],
  ["a restore agrees with the model after a wrong clock", ["turn a clock", "migrate"]],
];

test.each(COMBINATIONS)("%s", async (_, actions) => {
  for (const seed of [1, ...nightlyOnly(2, 3, 4)]) await simulateLife(seed, actions);
});

// Each action is repeated, because its fault fires only about half of the time.
test.each([
  ["a crash during a write", "kill", 10, "crashesAtWrite"],
  ["a full volume", "fill a volume", 8, "fullVolumes"],
] as const)("an archive survives %s", async (_, action, times, fault) => {
  const { fired } = await simulateLife(1, Array(times).fill(action));
  expect(fired[fault]).toBeGreaterThan(0);
});

/** These combinations are properties, so that the quick tier has restores and outdated data. */
const DISASTERS: typeof COMBINATIONS = [
  ["a restore follows one history, and repairs a copy", ["add a machine", "restore a point"]],
  ["one member's archive stops a cluster that was rolled back", ["roll back machines"]],
  ["a restore repeats no number of an omitted archive whose member joins", ["omit archives"]],
];

const seeds = fc.noShrink(fc.noBias(fc.integer({ min: 1, max: 1_000_000 })));

for (const [name, actions] of DISASTERS) {
  property(
    name,
    fc.property(seeds, async (seed) => {
      await simulateLife(seed, actions);
    }),
    { runs: isNightly ? 4 : 1 },
  );
}

const RESTORE_RUNS = 8;
const reached = new Reached();

property(
  "without an acceptance, a restore repeats no number and loses no order that its files know",
  fc.property(seeds, async (seed) => {
    for (const mark of (await simulateLife(seed, drawRestores(seed))).reached) reached.note(mark);
  }),
  {
    runs: isNightly ? 30 : RESTORE_RUNS,
    quickRuns: 1,
    afterRuns: reached.require(RESTORE_RUNS, MARKS),
  },
);

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { property } from "../../../support/property.ts";
import { isNightly } from "../../../support/seeds.ts";
import { BROKEN, type Damage, ERASED, type Outcome, simulateSharedLog } from "./shared-log.ts";

const RUNS = isNightly ? 100 : 8;

describe.each(ERASED)("after another writer has changed the %s", (damage) => {
  checkRecoveries(
    "a recovery keeps every invoice, or reports the loss if a trim has deleted the proof",
    damage,
    ({ lost, isUnanchored, report }) => {
      // own-log-recovery.md, "After an edited or deleted entry": the replay ends near that entry.
      if (damage === "own entry" && isUnanchored) {
        if (lost.length > 0) expect(report).toContain("could not be kept");
        return;
      }
      expect(lost, report).toEqual([]);
      expect(report).not.toContain("could not be kept");
    },
  );
});

describe.each(BROKEN)("with erasures and %s", (damage) => {
  checkRecoveries(
    "a recovery stores no wrong row, mixes no histories, and repeats no number",
    damage,
  );
});

test("a recovery warns of the rounds that depend on a leader's lost last record", async () => {
  const outcome = await simulateSharedLog("lost records", 32, true);
  expect(outcome).toMatchObject({ lacksLastRecord: true, wrong: [], mixed: [], isRepeated: false });
  expect(outcome.unbilled, "the machines end at different points").not.toEqual([]);
  expect(outcome.report).toContain("could not be kept");
});

/** Defines a property that checks the safety of every recovery, and then calls `checkLosses`. */
function checkRecoveries(name: string, damage: Damage, checkLosses?: (outcome: Outcome) => void) {
  let salvages = 0;
  property(
    name,
    fc.property(fc.noBias(fc.nat()), fc.boolean(), async (seed, isConsecutive) => {
      const outcome = await simulateSharedLog(damage, seed, isConsecutive);
      expect(outcome, outcome.report).toMatchObject({ wrong: [], mixed: [], isRepeated: false });
      // host-log.md, "Rounds that are lost": machines can end at different points only if a
      // leader's last record is gone, because no later serial reveals that.
      if (!outcome.lacksLastRecord) {
        expect(outcome.unbilled, "orders that nobody will invoice again").toEqual([]);
      }
      checkLosses?.(outcome);
      if (outcome.report.includes("rounds that remain")) salvages += 1;
    }),
    {
      runs: RUNS,
      quickRuns: 1,
      afterRuns: (runs) => {
        if (runs >= RUNS) expect(salvages, "runs with rounds after the replay").toBeGreaterThan(0);
      },
    },
  );
}

/** The warning about a listed value that the state has passed, once the operator accepts it. */
import { expect, test } from "vitest";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { type GrantedSince, planRestore, type Restored } from "../../../src/recovery/plan.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { buildRestoreReport } from "../../../src/recovery/report.ts";
import { grantedSince } from "../../support/granted-since.ts";

const NOW = Date.UTC(2026, 0, 1);
const LOW = grantedSince({ list: { invoices: 11n }, allowUnlistedKeys: true });

function createTables(next = 4716n): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "sequence", key: "invoices", first: 0n, next });
  return tables;
}

function restore(since: GrantedSince): Restored {
  return raiseBackup(createTables(), new OracleTables(), since, NOW);
}

function listWarnings(restored: Restored): readonly string[] {
  return buildRestoreReport(restored, "the backup").sections.warnings.filter((line) =>
    /too low/.test(line),
  );
}

test("the text and the JSON of a report name the key and both values", () => {
  const { lines, value } = buildRestoreReport(restore(LOW), "the backup");
  const warning = expect.stringMatching(/"invoices".* 11\b.* 4716\b/);
  expect(lines).toContainEqual(warning);
  expect(value).toMatchObject({ warnings: expect.arrayContaining([warning]) });
});

test.each([
  ["an exact list", grantedSince({ list: { invoices: 4716n } }), 0],
  ["a positive skip", grantedSince({ list: { invoices: 11n }, skip: 100 }), 0],
  ["a skip of 0", grantedSince({ list: { invoices: 11n }, skip: 0, allowUnlistedKeys: true }), 1],
])("%s gives the right number of warnings", (_, since, count) => {
  expect(listWarnings(restore(since))).toHaveLength(count);
});

test("the numbers in an archive disprove a value too", () => {
  const sequences = new Map(createTables(5n).sequences());
  const issued = { highWater: 0, damage: [], sequences: new Map(createTables().sequences()) };
  const state = { tables: new OracleTables(), sequences, original: sequences, issued };
  expect(planRestore(state, LOW, NOW).disproved).toEqual([
    { key: "invoices", listed: 11n, reached: 4716n },
  ]);
});

test("the advice suits the kind of restore", () => {
  const resumed = raiseBackup(createTables(), new OracleTables(), LOW, NOW, {
    resumesImmediately: true,
  });
  const advise = (restored: Restored) => buildRestoreReport(restored, "it").sections.steps[0];
  expect(advise(restore(LOW))).toMatch(/too low, repeat this command/);
  expect(advise(resumed)).toMatch(/stop any server.*repeat this command/);
  expect(advise({ ...restore(LOW), isApplication: true })).toContain("new directory");
});

/** The warning about stored sequences that a restore does not raise. */
import { expect, test } from "vitest";
import { BATCH_KEYS, RUNS_KEY, SINGLE_KEYS } from "../../../src/cli/verify/rules/history.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { buildRestoreReport } from "../../../src/recovery/report.ts";
import { grantedSince } from "../../support/granted-since.ts";

function report(keys: readonly string[]): string {
  const tables = new OracleTables();
  for (const key of [...BATCH_KEYS, ...SINGLE_KEYS, RUNS_KEY, ...keys]) {
    tables.change({ type: "sequence", key, first: 0n, next: 5n });
  }
  const restored = raiseBackup(tables, new OracleTables(), grantedSince({ skip: 0 }), 0);
  return buildRestoreReport(restored, "the backup").lines.join("\n");
}

test("the sequences of verify cause no warning", () => {
  expect(report([])).not.toMatch(/tsoracle-verify|not raised/);
});

test.each(["invoices", "tsoracle-verify/9", "tsoracle-verify/10", "my/tsoracle-verify/1"])(
  "the user's sequence %s does",
  (key) => {
    expect(report([key])).toContain(`not in the list: "${key}" continues at 5`);
    expect(report([key])).toContain("warning: 1 of the sequences");
  },
);

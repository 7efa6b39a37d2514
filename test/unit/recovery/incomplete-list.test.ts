/** The statements about lost values that a restore refuses, and the ordinary ones that resemble them. */
import { expect, test } from "vitest";
import { BATCH_KEYS, RUNS_KEY, SINGLE_KEYS } from "../../../src/cli/verify/rules/history.ts";
import { exportBytes } from "../../../src/oracle/portable.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { importState } from "../../../src/recovery/import.ts";
import { planRestore } from "../../../src/recovery/plan.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { grantedSince } from "../../support/granted-since.ts";

const NOW_MS = Date.UTC(2026, 0, 1);
const STORED = { invoices: 21n, credits: 9n };

type Statement = Parameters<typeof grantedSince>[0];

function createTables(values: Readonly<Record<string, bigint>>): OracleTables {
  const tables = new OracleTables();
  for (const [key, next] of Object.entries(values)) {
    tables.change({ type: "sequence", key, first: 1n, next });
  }
  return tables;
}

/** Imports a backup of `STORED`, an unused sequence, and those of `verify` and `bench`. */
function restore(statement: Statement, target = new OracleTables()): OracleTables {
  const own = [...BATCH_KEYS, ...SINGLE_KEYS, RUNS_KEY, "tsoracle-bench"].map((key) => [key, 5n]);
  const backup = createTables({ ...STORED, unused: 1n, ...Object.fromEntries(own) });
  raiseBackup(backup, target, grantedSince(statement), NOW_MS);
  for (const change of importChanges(target, backup)) target.change(change);
  return target;
}

test.each<[string, Statement, RegExp]>([
  ["omits a used sequence", { list: { invoices: 21n } }, /: "credits"\./],
  ["is empty", { list: {} }, /"invoices", "credits"/],
  ["omits one, with a skip of 0", { list: { invoices: 21n }, skip: 0 }, /"credits"/],
  [
    "has a last value",
    { list: { ...STORED, credits: 8n } },
    /"credits" \(8, .* 9\).*reply was lost/,
  ],
  ["has both faults", { list: { credits: 8n } }, /"invoices".*"credits" \(8, /],
])("a list that %s is refused until the operator accepts it", (_, statement, message) => {
  expect(() => restore(statement)).toThrow(message);
  const accepted = restore({ ...statement, allowUnlistedKeys: true });
  expect(accepted.sequence("invoices")?.next).toBe(21n);
  expect(accepted.sequence("credits")?.next).toBe(9n);
});

test.each<[string, Statement]>([
  ["a list of the user's used sequences", { list: STORED }],
  ["a list with 0 for an unused sequence", { list: { ...STORED, unused: 0n } }],
  ["a low and partial list with a skip", { list: { credits: 2n }, skip: 10 }],
  ["a skip of 0", { skip: 0 }],
  ["a drill with any list", { list: { credits: 2n }, drill: true }],
])("%s is accepted, also for a second time", (_, statement) => {
  expect(() => restore(statement, restore(statement))).not.toThrow();
});

test("the margin of an earlier import does not make a list too low", () => {
  expect(restore({ list: STORED }, restore({ skip: 100 })).sequence("credits")?.next).toBe(109n);
});

test("a target that has served beyond the backup disproves a list or a skip", () => {
  const createTarget = () => createTables({ credits: 50n });
  expect(() => restore({ list: STORED }, createTarget())).toThrow(/"credits" \(9, .* 50\)/);
  expect(() => restore({ skip: 40 }, createTarget())).toThrow(/"credits" \(49, .* 50\)/);
  expect(() => restore({ skip: 41 }, createTarget())).not.toThrow();
  expect(() => restore({ skip: 41 }, createTables({ newer: 2n }))).toThrow('"newer"');
});

test("a sequence that only the application's entries have used needs a skip", () => {
  const sequences = new Map([["invoices", { first: 0n, next: 0n }]]);
  const tables = new OracleTables();
  const state = { tables, sequences, original: sequences, uncertain: new Set(["invoices"]) };
  expect(() => planRestore(state, grantedSince({ list: {} }), NOW_MS)).toThrow('"invoices"');
  expect(() => planRestore(state, grantedSince({ list: {}, skip: 5 }), NOW_MS)).not.toThrow();
});

test("an export is imported only with a statement about later grants", async () => {
  const target = { directory: "/data", simulated: { disk: new FaultyDisk(), nowMs: NOW_MS } };
  const bytes = Buffer.concat([...exportBytes(createTables(STORED), NOW_MS)]);
  const run = (statement: Statement) =>
    importState(
      target,
      { name: "export", path: undefined, read: async (onChunk) => onChunk(bytes) },
      grantedSince(statement),
    );
  await expect(run({})).rejects.toThrow("--nothing-is-missing");
  expect((await run({ nothingIsMissing: true })).changes).not.toEqual([]);
});

/** Where the reuse time of confirmations is stored, and where it leaves no trace. */
import { expect, test } from "vitest";
import { ItemKeys } from "../../../src/backends/stores/shared/items.ts";
import { buildWrites } from "../../../src/backends/stores/shared/writes.ts";
import { exportBytes } from "../../../src/oracle/portable.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { type OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";
import { restored, snapshotOf } from "../../support/oracle/oracle-life.ts";
import { buildTables, printState } from "../../support/stores/stored-commands.ts";

const STATE: readonly OracleChange[] = [
  { type: "high-water", highWater: 9 },
  { type: "sequence", key: "k", first: 0n, next: 2n },
  {
    type: "claim-settings",
    settings: { maxClaims: 9, retentionMs: 0, maxSessions: 9 },
    undatedUntilMs: 0,
  },
  { type: "claim", key: "k", name: "a", claim: { first: 0n, count: 1, atMs: 5 } },
  { type: "claim", key: "k", name: "é", claim: { first: 1n, count: 1, atMs: 6, sinceMs: 4 } },
];

const withTimes = (...times: readonly number[]): readonly OracleChange[] => [
  ...STATE,
  ...times.map((reuseMs) => ({ type: "reuse", reuseMs }) as const),
];
const takeSnapshot = (changes: readonly OracleChange[]) =>
  snapshotOf(new OracleMachine(buildTables(changes)));

test("a snapshot keeps the time, and the claims in the same chunk", () => {
  const { state } = restored(takeSnapshot(withTimes(100)));
  expect(state.reuseMs).toBe(100);
  expect(printState(state)).toBe(printState(buildTables(withTimes(100))));
});

test("after the time has returned to 0, a snapshot and a store's head have no trace of it", () => {
  expect(takeSnapshot(withTimes(100, 0))).toEqual(takeSnapshot(STATE));
  const keys = new ItemKeys("");
  const { inHead } = buildWrites(keys, withTimes(100), []);
  expect(inHead).toContainEqual({ type: "reuse", reuseMs: 100 });
  expect(buildWrites(keys, [{ type: "reuse", reuseMs: 0 }], inHead).inHead).toEqual(
    buildWrites(keys, STATE, []).inHead,
  );
});

test("exports and imports omit the time", () => {
  const reusing = buildTables(withTimes(100));
  const plain = buildTables(STATE);
  expect([...exportBytes(reusing, 1)]).toEqual([...exportBytes(plain, 1)]);
  expect(buildTables(importChanges(new OracleTables(), reusing)).reuseMs).toBe(0);
});

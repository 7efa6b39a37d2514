/**
 * How much memory a command adds to the state. Only the leader checks it, so replicas never refuse.
 */
import type { OracleError } from "../../lib/base/errors.ts";
import type { RowsByTable } from "./rows.ts";

/** Accepts a change of the state's size in bytes, or returns the error if it does not fit. */
export type Quota = (growth: number) => OracleError | undefined;

/** The approximate heap of one sequence. */
export const SEQUENCE_BYTES = 200;

export function measureGrowth(before: RowsByTable, changed: RowsByTable): number {
  let growth = 0;
  for (const [name, rows] of changed) growth += rows.bytes - (before.get(name)?.bytes ?? 0);
  return growth;
}

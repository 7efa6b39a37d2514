/** Rebuilds the parts of a lost or damaged head on which the remaining items depend. */
import type { OracleChange, OracleTables } from "../../../oracle/rules/state.ts";

/**
 * With a clock of 0, the stored leases would last for decades. A new session with the ID of a stored
 * one would receive its answers, and so repeat its numbers.
 */
export function inferHead(tables: OracleTables): readonly OracleChange[] {
  let clock = 0;
  for (const { expiresAtMs, ttlMs } of tables.leases()) {
    clock = Math.max(clock, expiresAtMs - ttlMs);
  }
  let through = 0;
  for (const [id] of tables.claims.sessions()) through = Math.max(through, id);
  const changes: OracleChange[] = [];
  if (clock > 0) changes.push({ type: "clock", clock });
  if (through > 0) changes.push({ type: "sessions-opened", through });
  return changes;
}

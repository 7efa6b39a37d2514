/** Generated commands that make every kind of change that a store must keep. */
import * as fc from "fast-check";
import type { Epoch } from "../../../src/lib/base/epoch.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { type OracleChange, OracleTables } from "../../../src/oracle/rules/state.ts";

const HOUR_MS = 3_600_000;
const START_MS = 1_700_000_000_000;

const key = fc.constantFrom("a", "a/b", "a:", "ä", "1:a");
const name = fc.constantFrom("x", "b/x", "/x", ":", "ö\0");
const type = fc.constantFrom(
  ...(["claim", "claim", "session", "session", "session", "session", "open", "open"] as const),
  ...(["close", "tidy", "sequence", "init", "advance", "acquire", "renew", "release"] as const),
);
const anyStep = fc.record({ type: fc.noBias(type), key, name, pick: fc.nat(3), done: fc.nat(12) });

export type Step = typeof anyStep extends fc.Arbitrary<infer Value> ? Value : never;

/** The steps of one commit. */
export const anyCommit = fc.array(anyStep, { minLength: 1, maxLength: 6 });

/** Returns the commands with which a leader begins. */
export function buildTakeOver(epoch: Epoch, { clock }: OracleTables): readonly OracleCommand[] {
  const now = Math.max(START_MS, clock);
  const timing = { now, failoverAdvanceMs: 1_000, maxClockJumpMs: HOUR_MS };
  const settings = { maxClaims: 1_000, retentionMs: HOUR_MS, maxSessions: 3 };
  return [
    { type: "take-over", epoch, ...timing, limits: DEFAULT_LIMITS },
    { type: "claim-settings", epoch, now, settings },
  ];
}

/** @param state The state before the step's commit. */
export function buildCommand(
  { type, key, name, pick, done }: Step,
  state: OracleTables,
): OracleCommand {
  const at = { epoch: state.fence, now: Math.max(START_MS, state.clock) + 1_000 };
  const blocks = [{ key, count: 1 + pick }];
  const sessions = [...state.claims.sessions()].map(([id]) => id).sort((a, b) => a - b);
  const id = sessions[pick % sessions.length] ?? 1;
  const lease = [...state.leases()][pick % state.leaseCount]?.id ?? 1;
  switch (type) {
    case "claim":
      return { type: "claim-blocks", ...at, requests: [{ type, blocks, name, sinceMs: at.now }] };
    case "session": {
      const serial = Math.max(done, ...state.claims.serials(id)) + 1 + pick;
      return { type: "claim-blocks", ...at, requests: [{ type, blocks, id, serial, done }] };
    }
    case "open":
      return { type: "session-open", ...at };
    case "close":
      return { type: "session-close", epoch: at.epoch, id };
    case "tidy": {
      const now = at.now + (pick * HOUR_MS) / 2;
      return { type: "claims-tidy", ...at, now, claims: [...state.claims.claims()], sessions };
    }
    case "sequence":
      return { type, groups: [blocks] };
    case "init":
      return { type: "sequence-init", epoch: at.epoch, key, first: 7n << BigInt(5 * done) };
    case "advance":
      return { type, ...at, atLeast: state.highWater + 1 + pick };
    case "acquire": {
      const holder = Uint8Array.of(pick % 2);
      return { type: "lease-acquire", ...at, holder, holderEpoch: BigInt(done), ttlMs: 20_000 };
    }
    default:
      return { type: `lease-${type}`, ...at, id: lease };
  }
}

export function buildTables(changes: Iterable<OracleChange>): OracleTables {
  const tables = new OracleTables();
  for (const change of changes) tables.change(change);
  return tables;
}

/** Prints all of a state, in an order that does not depend on its history. */
export function printState(tables: OracleTables): string {
  const { sequenceCount, leaseCount, frontier, claims } = tables;
  // The counts reveal anything that `capture` omits.
  const counts = [sequenceCount, leaseCount, claims.count, claims.sessionCount, claims.answerCount];
  const captured = tables.capture();
  const lines = Array.from(captured, print).sort();
  captured.release();
  return [counts, frontier, ...lines].join("\n");
}

function print(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  if (value instanceof Uint8Array) return value.join();
  const fields = value as Record<string, unknown>;
  let printed = "{";
  for (const name of Object.keys(fields).sort()) {
    if (fields[name] !== undefined) printed += ` ${name}: ${print(fields[name])}`;
  }
  return `${printed} }`;
}

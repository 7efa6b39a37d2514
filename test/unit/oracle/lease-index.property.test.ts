/** The indexes of leases answer as a scan of all leases would. */
import * as fc from "fast-check";
import { expect } from "vitest";
import { expireLeases } from "../../../src/oracle/rules/lease.ts";
import {
  type Lease,
  type OracleChange,
  OracleDraft,
  OracleTables,
} from "../../../src/oracle/rules/state.ts";
import { property } from "../../support/property.ts";

const id = fc.integer({ min: 1, max: 12 });
const toHolder = (id: number) => new Uint8Array([id % 3]);
const change: fc.Arbitrary<OracleChange> = fc.oneof(
  id.map((id) => ({ type: "lease-dropped" as const, id })),
  fc.tuple(id, fc.nat(9), fc.nat(9), fc.boolean()).map(([id, bound, expiresAtMs, isSuperseded]) => {
    const supersededBy = isSuperseded ? 2n : undefined;
    const lease = { id, holder: toHolder(id), holderEpoch: 1n, ttlMs: 1, bound, expiresAtMs };
    return { type: "lease" as const, lease: { ...lease, supersededBy } };
  }),
);
const changes = fc.noBias(fc.array(change, { maxLength: 40, size: "max" }));
const sorted = (leases: Iterable<Lease>) => [...leases].sort((a, b) => a.id - b.id);

property(
  "the frontier, the pages, the superseded leases and an expiry are those of a scan",
  fc.property(changes, changes, fc.nat(10), (stored, drafted, at) => {
    const tables = new OracleTables();
    tables.change({ type: "high-water", highWater: 8 });
    for (const each of stored) tables.change(each);
    const all = sorted(tables.leases());
    const { leaseIndex } = tables;
    expect(tables.frontier).toBe(Math.min(8, ...all.map(({ bound }) => bound)));
    expect([...leaseIndex.listAfter(at)]).toEqual(all.filter(({ id }) => id > at));
    expect(sorted(leaseIndex.listSuperseded(toHolder(at)))).toEqual(
      all.filter(({ id, supersededBy }) => id % 3 === at % 3 && supersededBy !== undefined),
    );

    const draft = new OracleDraft(tables);
    for (const each of [...drafted.slice(0, at), { type: "clock" as const, clock: at }]) {
      draft.change(each);
    }
    const live = sorted(draft.leases()).filter(({ expiresAtMs }) => expiresAtMs > at);
    expireLeases(draft);
    expect(sorted(draft.leases())).toEqual(live);
  }),
);

/** Exclusive leases after a restore or a recovery, which may have lost leases that are still held. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { toLeaseHolder } from "../../../src/app/consumers/placement.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Watched } from "../../../src/lib/base/watched.ts";
import type { ServedLeadership } from "../../../src/oracle/driver.ts";
import { storeDriver } from "../../../src/oracle/drivers/store.ts";
import { importChanges } from "../../../src/oracle/rules/import.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { type GrantedSince, planRestore } from "../../../src/recovery/plan.ts";
import { RecoveryCommands } from "../../../src/recovery/quorum-loss/commands.ts";
import { raiseBackup } from "../../../src/recovery/raise-backup.ts";
import { grantedSince } from "../../support/granted-since.ts";
import { START_MS } from "../../support/oracle/served.ts";
import { LEASE, settle, startServing, value } from "../../support/oracle/serving.ts";
import { property } from "../../support/property.ts";

const TTL_MS = 4_000;
const HOUR_MS = 3_600_000;
const LOSS = grantedSince({ skip: 1, leaseTtlCeiling: TTL_MS });

/** A state from an hour before the server starts. */
function createOutdated(highWater = START_MS - HOUR_MS): OracleTables {
  const tables = new OracleTables();
  tables.change({ type: "limits", limits: DEFAULT_LIMITS });
  tables.change({ type: "clock", clock: START_MS - HOUR_MS });
  tables.change({ type: "high-water", highWater });
  return tables;
}

/** Each procedure runs once at each of the times, and returns the resulting state. */
const PROCEDURES = {
  import(since: GrantedSince, times: readonly number[], highWater?: number): OracleTables {
    const target = new OracleTables();
    for (const nowMs of times) {
      const backup = createOutdated(highWater);
      raiseBackup(backup, target, since, nowMs);
      for (const change of importChanges(target, backup)) target.change(change);
    }
    return target;
  },
  recover(since: GrantedSince, times: readonly number[], highWater?: number): OracleTables {
    const tables = createOutdated(highWater);
    for (const nowMs of times) {
      const plan = planRestore({ tables, sequences: new Map(), original: new Map() }, since, nowMs);
      new RecoveryCommands(tables, plan).execute(epoch(1n));
    }
    return tables;
  },
};

/** Serves a state from `START_MS` on. */
async function serve(tables: OracleTables) {
  const leadership = new Watched<ServedLeadership>({ role: "leader", epoch: epoch(2n) });
  let leaders = 2n;
  const driver = storeDriver({
    exclusive: true,
    open: async () => tables.capture(),
    commit: async (changes) => {
      for (const change of changes) tables.change(change);
      return "committed";
    },
    leadership: (options) => leadership.values(options?.signal),
    close: async () => leadership.end(),
  });
  const world = await startServing({ driver });
  return {
    world,
    ask: async (name = "job") => {
      const request = { ...LEASE, holder: encodeUtf8(name), waitMs: 0 };
      return value(await world.serving.acquireExclusiveLease(request));
    },
    changeLeader: async () => {
      leaders += 1n;
      leadership.set({ role: "leader", epoch: epoch(leaders) });
      await settle();
    },
  };
}

property(
  "an exclusive lease is granted as soon as the lost ones have ended, and no earlier",
  fc.property(
    fc.constantFrom("import" as const, "recover" as const),
    fc.array(fc.integer({ min: 0, max: 2 * TTL_MS }), { minLength: 1, maxLength: 3 }),
    fc.constantFrom(START_MS - HOUR_MS, START_MS + HOUR_MS),
    fc.array(fc.boolean(), { minLength: 5, maxLength: 5 }),
    async (procedure, agesMs, highWater, leaderChanges) => {
      const times = agesMs.map((ageMs) => START_MS - ageMs).sort((a, b) => a - b);
      const endMs = Math.max(...times) + TTL_MS;
      const { world, ask, changeLeader } = await serve(
        PROCEDURES[procedure](LOSS, times, highWater),
      );
      for (const isChange of leaderChanges) {
        if (isChange) await changeLeader();
        const answer = await ask();
        expect(answer.granted).toBe(world.clock.now >= endMs);
        if (answer.granted) return;
        expect(Math.abs(answer.expiresAtMs - endMs)).toBeLessThanOrEqual(1);
        await world.elapse(1_000);
      }
      expect.unreachable("the lease was never granted");
    },
  ),
  { runs: 60, quickRuns: 20 },
);

const EACH = ["import", "recover"] as const;

test.each(EACH)("%s delays neither consumers nor callers with a holder epoch", async (name) => {
  const { world, ask } = await serve(PROCEDURES[name](LOSS, [START_MS]));
  expect((await ask(toLeaseHolder("ledger", "mail"))).granted).toBe(true);
  expect((await world.serving.acquireLease(LEASE)).ok).toBe(true);
  expect((await ask()).granted).toBe(false);
});

test.each(EACH)("releasing the lease in the way ends the wait after %s", async (name) => {
  const { world, ask } = await serve(PROCEDURES[name](LOSS, [START_MS - 1, START_MS]));
  value(await world.serving.releaseLease(BigInt((await ask()).lease.id)));
  expect((await ask()).granted).toBe(true);
});

test.each(EACH)("%s on a machine whose clock is ahead delays by one TTL at most", async (name) => {
  const { world, ask } = await serve(PROCEDURES[name](LOSS, [START_MS + HOUR_MS]));
  expect((await ask()).granted).toBe(false);
  await world.elapse(TTL_MS);
  expect((await ask()).granted).toBe(true);
});

test.each([
  ["import", grantedSince({ drill: true, skip: 1 })],
  ["recover", grantedSince({})],
] as const)("%s delays nothing if no lease is lost", async (name, since) => {
  const { ask } = await serve(PROCEDURES[name](since, [START_MS]));
  expect((await ask()).granted).toBe(true);
});

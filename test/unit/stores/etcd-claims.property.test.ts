/** Claims and sessions on an etcd in memory. */
import fc from "fast-check";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { createCodec, NewerFormat } from "../../../src/base/encoding/shape.ts";
import { type Epoch, epoch } from "../../../src/base/epoch.ts";
import { createPrng } from "../../../src/base/prng.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { OracleTables } from "../../../src/oracle/rules/state.ts";
import { OracleInEtcd } from "../../../src/stores/etcd/administration.ts";
import { EtcdChain } from "../../../src/stores/etcd/chain.ts";
import type { HeldLeadership } from "../../../src/stores/etcd/election.ts";
import { fenceCodec, Keys } from "../../../src/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../src/stores/etcd/members.ts";
import { put, transaction } from "../../../src/stores/etcd/transactions.ts";
import { METHODS } from "../../../src/stores/etcd/wire.ts";
import { FakeEtcd } from "../../support/etcd/fake-etcd.ts";
import { property } from "../../support/property.ts";

const HOUR_MS = 3_600_000;
const START_MS = 1_700_000_000_000;
const LEADER = epoch(1n);

beforeAll(() => {
  vi.useFakeTimers();
  vi.setTimerTickMode("nextTimerAsync");
});
afterAll(() => {
  vi.useRealTimers();
});

/** The rules, and an etcd that is given each commit. */
class Oracle {
  readonly etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
  readonly machine = new OracleMachine();
  readonly #keys = new Keys("/o/");
  readonly #members = new EtcdMembers(this.etcd.members(1), undefined);
  readonly #chain = new EtcdChain(this.#members, this.#keys);
  #leadership: HeldLeadership = { epoch: LEADER, fence: 0n };

  async start(): Promise<void> {
    const fence = put(this.#keys.fence, fenceCodec.encode({ reign: 1n, instance: "a" }));
    const write = transaction([], [fence], []);
    const { header } = await this.#members.call(METHODS.txn, write, { timeoutMs: 1_000 });
    this.#leadership = { epoch: 1n as Epoch, fence: header?.revision ?? 0n };
    await this.#chain.begin(this.#leadership);
    await this.commit({
      type: "take-over",
      epoch: LEADER,
      now: START_MS,
      failoverAdvanceMs: 1_000,
      maxClockJumpMs: HOUR_MS,
      limits: DEFAULT_LIMITS,
    });
  }

  async commit(...commands: readonly OracleCommand[]): Promise<void> {
    const batch = this.machine.begin({ epoch: LEADER });
    for (const command of commands) batch.apply(command);
    expect(await this.#chain.commit(batch.changes, this.#leadership)).toBe("committed");
    batch.commit();
  }

  /** As a server that opens the state reads it, checked. */
  async read(): Promise<OracleTables> {
    const { tables, faults } = await new OracleInEtcd(this.#members, this.#keys).read();
    expect(faults).toEqual([]);
    return tables;
  }
}

const settings = { maxClaims: 1_000, retentionMs: HOUR_MS, maxSessions: 3 };
const keepClaims = { type: "claim-settings", epoch: LEADER, now: START_MS, settings } as const;

/** All of a state, in an order that does not depend on its history. */
function contentsOf(tables: OracleTables): readonly string[] {
  const text = (change: unknown): string =>
    JSON.stringify(change, (_, value) => (typeof value === "bigint" ? `${value}` : value));
  return Array.from(tables.capture(), text).sort();
}

type Step = (oracle: Oracle, now: number) => OracleCommand;

const key = fc.constantFrom("a", "a/b", "a:", "ä", "1:a");
const name = fc.constantFrom("x", "b/x", "/x", ":", "ö\0");
const id = fc.integer({ min: 1, max: 4 });

const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.tuple(key, name).map(
      ([key, name]): Step =>
        (_, now) => {
          const request = {
            type: "claim",
            blocks: [{ key, count: 2 }],
            name,
            sinceMs: now,
          } as const;
          return { type: "claim-blocks", epoch: LEADER, now, requests: [request] };
        },
    ),
  },
  {
    weight: 6,
    arbitrary: fc
      .record({ key, id, ahead: fc.integer({ min: 1, max: 3 }), done: fc.nat({ max: 12 }) })
      .map(
        ({ key, id, ahead, done }): Step =>
          ({ machine }, now) => {
            const serial = Math.max(done, ...machine.state.claims.serials(id)) + ahead;
            const blocks = [{ key, count: 1 }];
            const request = { type: "session", blocks, id, serial, done } as const;
            return { type: "claim-blocks", epoch: LEADER, now, requests: [request] };
          },
      ),
  },
  {
    weight: 2,
    arbitrary: fc.constant<Step>((_, now) => ({ type: "session-open", epoch: LEADER, now })),
  },
  id.map(
    (id): Step =>
      () => ({ type: "session-close", epoch: LEADER, id }),
  ),
  fc.constant<Step>(({ machine }, now) => ({
    type: "claims-tidy",
    epoch: LEADER,
    now,
    claims: [...machine.state.claims.claims()],
    sessions: [...machine.state.claims.sessions()].map(([id]) => id),
  })),
);

property(
  "another server reads the claims and sessions that were committed",
  fc.asyncProperty(
    fc.array(fc.array(anyStep, { minLength: 1, maxLength: 6 }), { maxLength: 8 }),
    async (batches) => {
      const oracle = new Oracle();
      await oracle.start();
      await oracle.commit(keepClaims);
      let now = START_MS;
      for (const batch of batches) {
        now += HOUR_MS / 2;
        // a step sees the state before its batch
        await oracle.commit(...batch.map((step) => step(oracle, now)));
      }
      expect(contentsOf(await oracle.read())).toEqual(contentsOf(oracle.machine.state));
    },
  ),
);

test("an earlier release reads the state until there are claims, and refuses it then", async () => {
  const anyValue = { write: (value: string) => value, read: () => "read" };
  const earlier = createCodec("the head in etcd", 1, anyValue);
  const oracle = new Oracle();
  await oracle.start();
  await oracle.commit({ type: "sequence", groups: [[{ key: "a", count: 1 }]] });
  const value = (name: string): Buffer => oracle.etcd.value(`/o/${name}`) ?? expect.fail(name);
  expect(earlier.decode(value("head"))).toBe("read");

  await oracle.commit(keepClaims);
  expect(() => earlier.decode(value("head"))).toThrow(NewerFormat);
  expect(() => earlier.decode(value("head"))).toThrow(
    "the head in etcd has format 3, and this release reads up to 1",
  );
  await oracle.commit({ type: "sequence", groups: [[{ key: "a", count: 1 }]] });
  expect(earlier.decode(value("seq/a"))).toBe("read");
});

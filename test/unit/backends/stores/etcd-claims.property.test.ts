/** Claims and sessions on an in-memory etcd. */
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { OracleInEtcd } from "../../../../src/backends/stores/etcd/administration.ts";
import { EtcdChain } from "../../../../src/backends/stores/etcd/chain.ts";
import type { HeldLeadership } from "../../../../src/backends/stores/etcd/election.ts";
import { fenceCodec, Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { put, transaction } from "../../../../src/backends/stores/etcd/transactions.ts";
import { METHODS } from "../../../../src/backends/stores/etcd/wire.ts";
import { createCodec, NewerFormat } from "../../../../src/lib/base/encoding/shape.ts";
import { type Epoch, epoch } from "../../../../src/lib/base/epoch.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import type { OracleTables } from "../../../../src/oracle/rules/state.ts";
import { FakeEtcd } from "../../../support/etcd/fake-etcd.ts";
import { property } from "../../../support/property.ts";
import { anyCommit, buildCommand, printState } from "../../../support/stores/stored-commands.ts";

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

/** An oracle machine that writes each commit to a fake etcd. */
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

  /** Reads the state as a starting server does, and expects no faults in it. */
  async read(): Promise<OracleTables> {
    const { tables, faults } = await new OracleInEtcd(this.#members, this.#keys).read();
    expect(faults).toEqual([]);
    return tables;
  }
}

const settings = { maxClaims: 1_000, retentionMs: HOUR_MS, maxSessions: 3 };
const keepClaims = { type: "claim-settings", epoch: LEADER, now: START_MS, settings } as const;

property(
  "another server reads the claims and sessions that were committed",
  fc.property(fc.array(anyCommit, { maxLength: 8 }), async (batches) => {
    const oracle = new Oracle();
    await oracle.start();
    await oracle.commit(keepClaims);
    const { state } = oracle.machine;
    for (const batch of batches) {
      await oracle.commit(...batch.map((step) => buildCommand(step, state)));
    }
    expect(printState(await oracle.read())).toEqual(printState(state));
  }),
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

/** Commits whose answers are lost, step by step. */
import { status } from "@grpc/grpc-js";
import { expect, test, vi } from "vitest";
import { EtcdChain } from "../../../../src/backends/stores/etcd/chain.ts";
import type { HeldLeadership } from "../../../../src/backends/stores/etcd/election.ts";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { fenceCodec, Keys } from "../../../../src/backends/stores/etcd/keys.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { put, transaction } from "../../../../src/backends/stores/etcd/transactions.ts";
import { METHODS, type Member } from "../../../../src/backends/stores/etcd/wire.ts";
import type { Epoch } from "../../../../src/lib/base/epoch.ts";
import { createPrng } from "../../../../src/lib/base/prng.ts";
import type { Committed } from "../../../../src/oracle/driver.ts";
import type { OracleChange } from "../../../../src/oracle/rules/state.ts";
import { FakeEtcd } from "../../../support/etcd/fake-etcd.ts";

const keys = new Keys("/o/");
const granted = (next: bigint): readonly OracleChange[] => [
  { type: "sequence", key: "a", first: 1n, next },
];

test("a commit that was stored before a take-over is reported as committed, and the next one is fenced", async () => {
  const etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
  const [member] = etcd.members(1) as [Member];
  const others = new EtcdMembers([member], undefined);
  /** Raises the fence, as a campaign does. */
  const campaign = async (epoch: bigint): Promise<HeldLeadership> => {
    const value = fenceCodec.encode({ reign: epoch, instance: `server ${epoch}` });
    const request = transaction([], [put(keys.fence, value)], []);
    const { header } = await others.call(METHODS.txn, request, { timeoutMs: 1_000 });
    return { epoch: epoch as Epoch, fence: header?.revision ?? 0n };
  };

  let afterNextWrite: (() => Promise<void>) | undefined;
  const losing: Member = {
    ...member,
    call: async (...request) => {
      const answer = await member.call(...request);
      const work = afterNextWrite;
      if (work === undefined) return answer;
      afterNextWrite = undefined;
      await work();
      throw new EtcdError("e:1", { code: status.UNAVAILABLE, details: "the connection was lost" });
    },
  };
  const old = new EtcdChain(new EtcdMembers([losing], undefined), keys);
  const leadership = await campaign(1n);
  await old.begin(leadership);
  expect(await old.commit(granted(5n), leadership)).toBe("committed");

  afterNextWrite = async () => {
    await new EtcdChain(others, keys).begin(await campaign(2n));
  };
  expect(await old.commit(granted(8n), leadership)).toBe("committed");
  expect(await old.commit(granted(12n), leadership)).toBe("fenced");
});

/** A chain whose member does something else with the next commit. */
async function chainWith(
  change: (call: () => Promise<unknown>) => Promise<unknown>,
  count = 1,
): Promise<{ readonly commit: (next: bigint) => Promise<Committed>; readonly etcd: FakeEtcd }> {
  const etcd = new FakeEtcd(createPrng(1), [3, 6, 9]);
  let isReady = false;
  const members = etcd.members(count).map((member): Member => {
    const call: Member["call"] = (method, request, options) => {
      const next = () => member.call(method, request, options);
      return (isReady ? change(next) : next()) as ReturnType<typeof next>;
    };
    return { ...member, call };
  });
  const value = fenceCodec.encode({ reign: 1n, instance: "a" });
  const all = new EtcdMembers(members, undefined);
  const { header } = await all.call(METHODS.txn, transaction([], [put(keys.fence, value)], []), {
    timeoutMs: 1_000,
  });
  const leadership: HeldLeadership = { epoch: 1n as Epoch, fence: header?.revision ?? 0n };
  const chain = new EtcdChain(all, keys);
  await chain.begin(leadership);
  isReady = true;
  return { etcd, commit: (next) => chain.commit(granted(next), leadership) };
}

test("a commit that was refused, and yet stored, is not taken for the next one", async () => {
  const refusal = { code: status.INVALID_ARGUMENT, details: "refused by a proxy" };
  let calls = 0;
  const { commit, etcd } = await chainWith(async (call) => {
    calls += 1;
    const answer = await call();
    if (calls === 1) throw new EtcdError("e:1", refusal);
    return answer;
  });
  expect(await commit(4n)).toEqual({ notApplied: expect.stringContaining("refused") });
  await expect(commit(100n)).rejects.toThrow("does not follow from the commits of epoch 1");
  expect(etcd.holder("/o/").type).toBe("rollback");
});

test("a process that was paused for a minute retries before it gives up", async () => {
  const clock = vi.spyOn(performance, "now");
  try {
    let calls = 0;
    const { commit } = await chainWith(async (call) => {
      calls += 1;
      if (calls > 1) return call();
      const now = performance.now() + 60_000;
      clock.mockImplementation(() => now);
      throw new EtcdError("e:1", { code: status.UNAVAILABLE, details: "the connection was lost" });
    });
    expect(await commit(4n)).toBe("committed");
  } finally {
    clock.mockRestore();
  }
});

test("each stalled member delays a commit by one second", async () => {
  vi.useFakeTimers();
  try {
    let calls = 0;
    const starting = chainWith(async (call) => {
      calls += 1;
      if (calls < 3) await new Promise((resolve) => setTimeout(resolve, 60_000));
      return call();
    }, 3);
    await vi.advanceTimersByTimeAsync(200);
    const { commit } = await starting;
    const committing = commit(4n);
    await vi.advanceTimersByTimeAsync(2_100);
    expect(await Promise.race([committing, "waits"])).toBe("committed");
  } finally {
    vi.useRealTimers();
  }
});

test("a response that takes longer than a second is still accepted", async () => {
  vi.useFakeTimers();
  try {
    const starting = chainWith(async (call) => {
      await new Promise((resolve) => setTimeout(resolve, 1_500));
      return call();
    });
    await vi.advanceTimersByTimeAsync(200);
    const { commit } = await starting;
    const committing = commit(4n);
    await vi.advanceTimersByTimeAsync(1_600);
    expect(await Promise.race([committing, "waits"])).toBe("committed");
  } finally {
    vi.useRealTimers();
  }
});

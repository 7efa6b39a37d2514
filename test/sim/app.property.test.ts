/** Whole application nodes under random failures, upgrades and membership changes. */
import { setImmediate } from "node:timers/promises";
import fc from "fast-check";
import { expect } from "vitest";
import { OracleError } from "../../src/base/errors.ts";
import type { NodeId } from "../../src/base/ids.ts";
import { createPrng } from "../../src/base/prng.ts";
import { TestCluster } from "../../src/testing/index.ts";
import { type Entry, v1, v1b, v2 } from "../support/ledger-releases.ts";
import { property } from "../support/property.ts";

const RELEASES = [v1, v1b, v2];
const FAILURES = [
  "app/before-forward=drop@2",
  "app/before-forward=drop@30%",
  "app/before-forward=kill@2",
  "app/before-propose=kill@2",
  "app/before-propose=stall",
  "journal/before-write=stall",
  "journal/after-write=kill@3",
];

const node = fc.nat(4);
const kind = <Type extends string, Fields extends object>(
  weight: number,
  type: Type,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
) => ({ weight, arbitrary: fc.record(fields).map((each) => ({ ...(each as Fields), type })) });
const call = fc.record({
  fails: fc.nat(5).map((each) => each === 0),
  abortsAfterMs: fc.option(fc.constantFrom(0, 3, 20, 400), { freq: 2, nil: undefined }),
  isNew: fc.boolean(),
  endsBatch: fc.boolean(),
});
const step = fc.oneof(
  kind(10, "call", {
    node,
    garbles: fc.boolean(),
    calls: fc.array(call, { minLength: 1, maxLength: 4 }),
  }),
  kind(4, "read", { node }),
  kind(3, "timestamp", { node }),
  kind(10, "pass", { ms: fc.constantFrom(1, 5, 15, 40, 300, 1_500) }),
  kind(2, "kill", { node }),
  kind(2, "restart", { node }),
  kind(2, "partition", { node, ms: fc.constantFrom(300, 3_000) }),
  kind(1, "sleep", { node, ms: fc.constantFrom(300, 3_000) }),
  kind(1, "hand-over", { node }),
  kind(2, "arm", { node, failure: fc.constantFrom(...FAILURES) }),
  kind(1, "release", { node }),
  kind(3, "upgrade", { node, by: fc.constantFrom(1, 2) }),
  kind(1, "join", { node }),
  kind(1, "change", { node, change: fc.constantFrom("promote" as const, "demote" as const) }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

/** An operation, with the positions of its start and its end in the order of all events. */
interface Operation<T> {
  readonly began: number;
  ended?: number;
  value?: T;
  error?: unknown;
}

class Run {
  readonly cluster: TestCluster<{ ledger: typeof v2 }>;
  readonly calls: (Operation<bigint> & { readonly process: object })[] = [];
  readonly reads: Operation<number>[] = [];
  readonly timestamps: Operation<bigint>[] = [];
  readonly releases = new Map<number, number>();
  readonly #prng = createPrng(1);
  #clock = 0;

  constructor(cluster: Run["cluster"]) {
    this.cluster = cluster;
  }

  async take(step: Step): Promise<void> {
    const { cluster } = this;
    if (step.type === "pass") return cluster.pass(step.ms);
    // Half of the failures hit the leader.
    const id = cluster.ids[step.node] ?? cluster.leader ?? 1;
    if (step.type === "restart") return cluster.ids.forEach((each) => void cluster.restart(each));
    if (step.type === "release") return cluster.release();
    if (!cluster.isRunning(id)) return;
    const running = cluster.node(id);
    switch (step.type) {
      case "call":
        if (step.garbles) this.#garble(id);
        for (const each of step.calls) {
          if (cluster.isRunning(id)) this.call(id, each);
          if (each.endsBatch) await cluster.pass(0);
        }
        return;
      case "read":
        return this.#track(
          this.reads,
          {},
          running.read(({ ledger }) => ledger.records.size),
        );
      case "timestamp":
        return this.#track(this.timestamps, {}, running.oracle.getTs());
      case "kill":
        return cluster.kill(id);
      case "partition":
      case "sleep":
        return cluster[step.type](id, step.ms);
      case "hand-over":
        return cluster.handOver();
      case "arm":
        return cluster.arm(id, step.failure);
      case "upgrade": {
        const release = Math.min(2, (this.releases.get(id) ?? 0) + step.by);
        this.releases.set(id, release);
        return void (await cluster.deploy(id, { ledger: RELEASES[release] ?? v2 }));
      }
      case "join":
        if (cluster.ids.length > 3) return;
        this.releases.set(4, 2);
        return void (await cluster.join({ ledger: v2 }));
      case "change":
        if (cluster.leader !== undefined)
          void cluster
            .node(cluster.leader)
            .log.changeMembers({ type: step.change, id: id as NodeId });
    }
  }

  call(
    id: number,
    {
      fails = false,
      abortsAfterMs = -1,
      isNew = false,
    }: { fails?: boolean; abortsAfterMs?: number | undefined; isNew?: boolean },
  ): void {
    const process = this.cluster.node(id);
    const abort = new AbortController();
    if (abortsAfterMs >= 0) void this.cluster.pass(abortsAfterMs).then(() => abort.abort());
    const command = isNew && this.releases.has(id) ? "reissue" : "issue";
    const order = { id: this.calls.length, fails };
    const result = process.machines.ledger[command](order, { signal: abort.signal });
    this.#track(this.calls, { process: process as object }, result);
  }

  async settle(): Promise<void> {
    await this.cluster.until("all operations have ended", () =>
      [...this.calls, ...this.reads, ...this.timestamps].every(({ ended }) => ended !== undefined),
    );
  }

  #track<T, Fields>(list: (Operation<T> & Fields)[], fields: Fields, result: Promise<T>): void {
    const operation: Operation<T> & Fields = { began: this.#clock++, ...fields };
    list.push(operation);
    const end = (outcome: object) => Object.assign(operation, outcome, { ended: this.#clock++ });
    void result.then(
      (value) => end({ value }),
      (error) => end({ error }),
    );
  }

  /** Makes the network duplicate, delay and reorder what the application sends from this node. */
  #garble(id: number): void {
    const { log } = this.cluster.node(id);
    if (Object.hasOwn(log, "sendToHost")) return;
    const send = log.sendToHost.bind(log);
    log.sendToHost = (to, bytes) => {
      for (const _ of Array(this.#prng.pick([1, 1, 2, 3])))
        void this.cluster.pass(this.#prng.pick([0, 0, 10, 50, 700])).then(() => send(to, bytes));
    };
  }
}

function checkHistory(run: Run, records: readonly (readonly [bigint, Entry])[]): void {
  expect(
    records.map(([number]) => number),
    "numbers are dense",
  ).toEqual(records.map((_, index) => BigInt(index + 1)));
  const found = new Map(records.map(([number, entry]) => [entry.id, { number, ...entry }]));
  expect(found.size, "no command runs twice").toBe(records.length);
  for (const [index, [, entry]] of records.entries()) {
    const before = records[index - 1]?.[1] ?? { at: 0n, version: 1 };
    expect(entry.at, "timestamps increase").toBeGreaterThan(before.at);
    expect(entry.version, "versions never go back").toBeGreaterThanOrEqual(before.version);
  }
  const precedes = (a: Operation<unknown>, b: Operation<unknown>) =>
    a.value !== undefined && (a.ended ?? Number.NaN) < b.began;

  for (const [id, call] of run.calls.entries()) {
    const record = found.get(id);
    const { error } = call;
    if (error !== undefined && !(error instanceof OracleError))
      expect(error).toMatchObject({ name: "AbortError" });
    if (!(error instanceof OracleError && error.outcome === "unknown"))
      expect(record?.number, `call ${id} had the effect that it reported`).toBe(call.value);
    if (record === undefined) continue;
    for (const [earlierId, earlier] of run.calls.slice(0, id).entries())
      if (earlier.process === call.process || precedes(earlier, call))
        expect(found.get(earlierId)?.number ?? 0n, "calls keep their order").toBeLessThan(
          record.number,
        );
    for (const each of run.timestamps) {
      if (precedes(each, call)) expect(each.value).toBeLessThan(record.at);
      if (precedes(call, each) && each.value) expect(each.value).toBeGreaterThan(record.at);
    }
    for (const read of run.reads) {
      if (precedes(call, read) && read.value !== undefined)
        expect(read.value, "a read sees earlier calls").toBeGreaterThanOrEqual(record.number);
      if (precedes(read, call))
        expect(read.value, "a read sees no later calls").toBeLessThan(record.number);
    }
  }
  for (const list of [run.reads, run.timestamps])
    for (const a of list)
      for (const b of list)
        if (precedes(a, b) && b.value !== undefined)
          expect(b.value, "reads and timestamps never go back").toBeGreaterThanOrEqual(
            a.value ?? 0,
          );
}

property(
  "each acknowledged command takes effect once and in order, and reads are linearizable",
  fc.asyncProperty(
    fc.noBias(fc.nat(999)),
    fc.array(step, { minLength: 30, maxLength: 70 }),
    async (seed, steps) => {
      // Frequent snapshots make a node that was away catch up from one.
      const core = { snapshotEntries: 10 };
      const machines = { ledger: v1 as unknown as typeof v2 };
      await using cluster = await TestCluster.start({ machines, seed, core, deadlineMs: 4_000 });
      const run = new Run(cluster);
      for (const each of steps) await run.take(each);
      await cluster.heal();
      await run.settle();
      const { length } = run.calls;
      for (const id of cluster.ids) {
        await cluster.node(id).read(() => true, { deadlineMs: 100_000 });
        run.call(id, {});
      }
      await run.settle();
      expect(run.calls.slice(length).map(({ error }) => error)).toEqual(
        cluster.ids.map(() => undefined),
      );
      await cluster.pass(3_000);

      const records = await cluster.node(1).read(({ ledger }) => ledger.records.entries());
      checkHistory(run, records);
      const next = await cluster.node(2).oracle.getSeq("records");
      expect(next.start, "each number has its record").toBe(BigInt(records.length + 1));
      expect(cluster.faults).toEqual([]);
      expect(new Set(await cluster.states()).size, "all replicas are equal").toBe(1);
      for (const id of cluster.ids)
        expect(cluster.node(id).status().machines[0]?.problems).toEqual([]);

      await cluster.end();
      await cluster.pass(200_000);
      const { now } = cluster;
      for (const _ of Array(10)) await setImmediate();
      expect(cluster.now, "nothing runs after the end").toBe(now);
    },
  ),
  { runs: 80, timeoutMs: 300_000 },
);

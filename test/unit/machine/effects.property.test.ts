/** Rounds from the leader's fork to the replicas, without a log, compared with a model. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Appender, type Propose } from "../../../src/app/leader/appender.ts";
import { DefinedMachine } from "../../../src/app/replica/defined-machine.ts";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { Definition, type RunCommand, table } from "../../../src/machine/definition.ts";
import { decodeValue, encodeValue } from "../../../src/machine/encoding/values.ts";
import { type Batch, entryCodec, type MachineEntry } from "../../../src/machine/entries.ts";
import { Fork } from "../../../src/machine/fork.ts";
import { EMPTY_ROUND, type Round, roundCodec } from "../../../src/machine/round.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { SequenceState } from "../../../src/oracle/rules/state.ts";
import { IdleTimers } from "../../../src/testing/failover/idle-timers.ts";
import { at, chunksOf } from "../../support/oracle/oracle-life.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

const KEYS = ["a", "b", "c", "d"];
const MAX_KEYS = 3;
const SESSION = { disk: "d", boot: 1, nonce: 0 };

const key = fc.constantFrom(...KEYS);
const order = fc.record({
  key,
  row: fc.nat(2),
  action: fc.constantFrom("set", "blank", "delete", "refuse"),
});
const step = fc.record({
  orders: fc.array(order, { minLength: 1, maxLength: 3 }),
  delivery: fc.constantFrom("once", "twice", "overtaken"),
  /** What another user does to a sequence before the last part. */
  rival: fc.option(fc.record({ key, field: fc.constantFrom("first", "next") }), { freq: 2 }),
  parts: fc.constantFrom("whole", "whole", "orphan", "swapped", "lost", "stale", "interrupted"),
  restoresAt: fc.nat(3),
});
type Order = typeof order extends fc.Arbitrary<infer T> ? T : never;

const put: RunCommand = ({ rows }, input, tx) => {
  const { key, row, action } = input as Order;
  const result = [tx.nextNumber(key, { first: 5n }), tx.timestamp, rows?.get(row)];
  rows?.set(row, "overwritten");
  if (action === "delete") rows?.delete(row);
  else rows?.set(row, action === "blank" ? undefined : tx.timestamp);
  return action === "refuse" ? tx.refuse("as ordered") : result;
};
const definition = new Definition({ state: { rows: table() }, commands: { put } });
/** The follower's release has neither the table nor the command. */
const bare = new Definition({ state: {}, commands: {} });

interface Model {
  readonly rows: Map<unknown, unknown>;
  readonly sequences: Map<string, SequenceState>;
  results: unknown[];
  applied: number;
}

function predict(model: Model, orders: readonly Order[], timestamp: bigint) {
  const after = structuredClone(model);
  const touched = new Set<string>();
  const { rows, sequences } = after;
  after.applied += orders.length;
  after.results = orders.map(({ key, row, action }, index) => {
    if (!sequences.has(key) && sequences.size === MAX_KEYS) return "TSO_LIMIT_REACHED";
    touched.add(key);
    if (action === "refuse") return "TSO_COMMAND_REFUSED";
    const { first, next } = sequences.get(key) ?? { first: 5n, next: 5n };
    const result = [next, timestamp + BigInt(index), rows.get(row)];
    sequences.set(key, { first, next: next + 1n });
    if (action === "delete") rows.delete(row);
    else rows.set(row, action === "blank" ? undefined : result[1]);
    return result;
  });
  return { after, touched };
}

function observe(machine: DefinedMachine): Model {
  const { sessions } = machine.state;
  const session = sessions.get(SESSION.disk);
  return {
    rows: new Map(machine.openTables().tables["rows"]?.entries()),
    sequences: new Map(
      KEYS.flatMap((key) => {
        const found = machine.oracle.state.sequence(key);
        return found === undefined ? [] : [[key, { first: found.first, next: found.next }]];
      }),
    ),
    results: [...(session?.results.values() ?? [])].map((each) =>
      each.type === "returned" ? decodeValue(each.value) : each.code,
    ),
    applied: session?.applied ?? 0,
  };
}

function createMachine(release: Definition): DefinedMachine {
  const oracle = new OracleMachine();
  oracle.state.change({ type: "limits", limits: { ...DEFAULT_LIMITS, maxKeys: MAX_KEYS } });
  return new DefinedMachine("m", release, oracle);
}

function createFork(leader: DefinedMachine, timestamp: bigint): Fork {
  return new Fork({
    quota: () => undefined,
    nowMs: 1_798_000_000_000,
    name: "m",
    definition,
    state: leader.state,
    oracle: leader.oracle.state,
    timestamp,
    enter: () => undefined,
    isLate: () => false,
    findWriteLimit: () => 0,
  });
}

function createBatch(after: number, orders: readonly Order[]): Batch {
  const calls = orders.map((each, index) => ({
    serial: after + index + 1,
    command: "put",
    input: new Uint8Array(encodeValue("input", each)),
  }));
  return { session: SESSION, waitingFrom: after + 1, after, calls };
}

function cutPart(round: Round, base: number, index: number): MachineEntry {
  const all = roundCodec.encode(round);
  const size = Math.ceil(all.length / 4);
  const bytes = all.subarray(index * size, (index + 1) * size);
  return { type: "effects", base, index, isLast: index === 3, bytes };
}

async function restore(machine: DefinedMachine): Promise<void> {
  const sink = machine.stage();
  for (const chunk of chunksOf(machine.capture())) await sink.write(chunk);
  (await sink.finish()).install();
}

const formatState = (machine: DefinedMachine) =>
  Buffer.concat(chunksOf(machine.capture())).toString("hex");

test("a command reads the earlier writes of its round after another command has failed", () => {
  const leader = createMachine(definition);
  const commit = (round: Round) => {
    for (const index of [0, 1, 2, 3]) {
      leader.apply(entryCodec.encode(cutPart(round, leader.state.revision, index)), at(epoch(1n)));
    }
  };
  commit({ ...EMPTY_ROUND, activation: { to: { version: 1, commands: ["put"] } } });
  const set: Order = { key: "a", row: 0, action: "set" };
  const fork = createFork(leader, 1n);
  fork.run(createBatch(0, [set, { ...set, action: "refuse" }, set]));
  commit(fork.finish());
  expect(observe(leader).results).toEqual([
    [5n, 1n, undefined],
    "TSO_COMMAND_REFUSED",
    [6n, 3n, 1n],
  ]);
});

property(
  "a round applies entirely on the state that it read, or is void, on every replica",
  fc.property(fc.noBias(fc.array(step, { minLength: 1, maxLength: 6 })), async (steps) => {
    const replicas = [createMachine(definition), createMachine(bare)] as const;
    const [leader, follower] = replicas;
    const apply = (entry: MachineEntry) => {
      for (const each of replicas) each.apply(entryCodec.encode(entry), at(epoch(1n)));
    };
    const commit = (round: Round) => {
      for (const index of [0, 1, 2, 3]) apply(cutPart(round, leader.state.revision, index));
    };
    const activation = {
      to: { version: 1, commands: ["put"] },
      migration: { tables: ["rows"], writes: new Uint8Array() },
    };
    commit({ ...EMPTY_ROUND, activation });
    let model = observe(leader);

    for (const [position, { orders, delivery, rival, parts, restoresAt }] of steps.entries()) {
      const base = leader.state.revision;
      const timestamp = BigInt(100 * position + 1);
      const fork = createFork(leader, timestamp);
      const batch = createBatch(model.applied, orders);
      if (delivery === "overtaken") fork.run(createBatch(model.applied + orders.length, orders));
      fork.run(batch);
      if (delivery === "twice") fork.run(batch);
      const round = fork.finish();
      // Replicas would skip such writes, but a pipelined round would read them.
      for (const { result, writes } of round.batches.flatMap(({ calls }) => calls)) {
        if (result.type === "failed") expect(writes, "a failed call's writes").toHaveLength(0);
      }
      const { after, touched } = predict(model, orders, timestamp);

      if (parts === "stale") commit(EMPTY_ROUND);
      if (parts === "orphan") apply(cutPart(EMPTY_ROUND, base, 0));
      let order = [0, 1, 2];
      if (parts === "swapped") order = [0, 2, 1];
      else if (parts === "lost") order = [0, 2];
      for (const index of order) {
        apply(cutPart(round, base, index));
        if (index === restoresAt) await restore(follower);
      }
      if (parts === "interrupted") apply({ type: "calls", batch, timestamp });
      expect(observe(leader), "forks, early parts and inputs have no effect").toEqual(model);

      let isValid = parts === "whole" || parts === "orphan";
      if (rival !== null && (model.sequences.has(rival.key) || model.sequences.size < MAX_KEYS)) {
        const { first, next } = model.sequences.get(rival.key) ?? { first: 9n, next: 9n };
        const changed =
          rival.field === "first" ? { first: first - 1n, next } : { first, next: next + 1n };
        for (const { sequences } of [model, after]) sequences.set(rival.key, changed);
        for (const { oracle } of replicas) {
          oracle.state.change({ type: "sequence", key: rival.key, ...changed });
        }
        isValid &&= !touched.has(rival.key) && after.sequences.size <= MAX_KEYS;
      }
      const { revision } = leader.state;
      apply(cutPart(round, base, 3));
      if (isValid) model = after;
      expect([observe(leader), leader.state.revision]).toEqual([model, revision + Number(isValid)]);
      expect(formatState(follower), "the replicas are equal").toBe(formatState(leader));
    }

    commit({ ...EMPTY_ROUND, activation });
    expect(formatState(follower), "a migration keeps the tables that it names").toBe(
      formatState(leader),
    );
    expect(observe(follower).sequences).toEqual(model.sequences);
  }),
  { runs: 500, quickRuns: 80 },
);

/** What the log does with a part. After "lost" and "late", it reports an unknown outcome. */
const anyFate = fc.constantFrom(
  "applied",
  "applied",
  "applied",
  "overloaded",
  "lost",
  "late",
  "late",
);
const anyAppend = fc.record({
  orders: fc.array(order, { minLength: 1, maxLength: 3 }),
  fates: fc.array(anyFate, { maxLength: 4 }),
  reason: fc.constantFrom("deadline", "snapshot"),
});
const reached = new Reached();

property(
  "a round whose append was abandoned applies entirely or not at all, and never mixes with the next",
  fc.property(
    fc.noBias(fc.array(anyAppend, { minLength: 2, maxLength: 6 })),
    fc.constantFrom(30, 60, 1_000),
    async (appends, bytes) => {
      const leader = createMachine(definition);
      const activation = { to: { version: 1, commands: ["put"] } };
      const apply = (command: Uint8Array) => leader.apply(command, at(epoch(1n)));
      for (const index of [0, 1, 2, 3]) {
        apply(entryCodec.encode(cutPart({ ...EMPTY_ROUND, activation }, 0, index)));
      }
      const timers = new IdleTimers();
      /** A log keeps the order of proposals, so these arrive just before the next applied part. */
      const inFlight: (() => void)[] = [];
      for (const [position, { orders, fates, reason }] of appends.entries()) {
        const base = leader.state.revision;
        const before = observe(leader);
        const timestamp = BigInt(100 * position + 1);
        const fork = createFork(leader, timestamp);
        fork.run(createBatch(before.applied, orders));
        const remaining = [...fates];
        const propose: Propose = async (entry) => {
          const fate = remaining.shift() ?? "applied";
          if (fate === "overloaded") return { type: "not-applied", reason: fate };
          if (fate === "lost") return { type: "unknown", reason };
          inFlight.push(() => {
            const { revision } = leader.state;
            for (const { command } of frameCodec.decode(entry)) apply(command);
            if (leader.state.revision === revision) return;
            expect(revision, "a round applies to the state that it has read").toBe(base);
            expect(observe(leader)).toEqual(predict(before, orders, timestamp).after);
            reached.note(fate);
          });
          if (fate === "late") return { type: "unknown", reason };
          for (const arrive of inFlight.splice(0)) arrive();
          return { type: "applied", ...at(epoch(1n)), result: new Uint8Array() };
        };
        const appender = new Appender(leader, { log: { propose }, partSizes: { bytes }, timers });
        const { status } = await appender.append(fork.finish(), { base, epoch: epoch(1n) });
        if (inFlight.length > 0) expect(status, "a part can still arrive").toBe("lost");
      }
    },
  ),
  { runs: 100, quickRuns: 100, afterRuns: reached.require(100, ["applied", "late"]) },
);

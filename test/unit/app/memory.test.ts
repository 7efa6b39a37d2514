/** The limit of the state's size, in virtual time. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineMachine, type Table, table } from "../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { CapturedState } from "../../../src/machine/captured-state.ts";
import { encodeState } from "../../../src/machine/snapshot.ts";
import { createState, openRows } from "../../../src/machine/state.ts";
import { Rows } from "../../../src/machine/tables/rows.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { property } from "../../support/property.ts";

const ROW = "x".repeat(10_000);
const FULL = { code: "TSO_LIMIT_REACHED" };
const define = (options: object) =>
  defineMachine({
    ...options,
    state: { rows: table<number, string>() },
    commands: {
      add({ rows }, key: number, tx) {
        rows.set(key, ROW);
        return tx.nextNumber("rows", { first: 1n });
      },
      remove: ({ rows }, key: number) => rows.delete(key),
    },
  });
const machines = { store: define({}) };
const THREE_ROWS = { machines, maxStateBytes: 35_000 };

test("the calls of one round share the quota, and a refused call takes no number", async () => {
  await using cluster = await TestCluster.start(THREE_ROWS);
  const { add, remove } = cluster.node(1).machines.store;
  const outcomes = await Promise.all(
    [1, 2, 3, 4, 5].map((key) => add(key).catch((error) => error)),
  );
  expect(outcomes).toMatchObject([1n, 2n, 3n, FULL, FULL]);
  expect(await Promise.all([add(3), remove(1), add(6)])).toEqual([4n, true, 5n]);
  expect(await cluster.node(2).read(({ store }) => store.rows.keys())).toEqual([2, 3, 6]);
});

test("a refusal names the source of the limit", async () => {
  await using cluster = await TestCluster.start({ machines, maxStateBytes: 5_000, nodes: 1 });
  await expect(cluster.node(1).machines.store.add(1)).rejects.toThrow(
    "maxStateBytes is 5000, as set by the option of startNode",
  );
});

test("every node warns once in its log, and in its status until rows are deleted", async () => {
  const events: unknown[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => events.push(fields["event"]) };
  await using cluster = await TestCluster.start({ ...THREE_ROWS, logger });
  const node = cluster.node(1);
  for (const key of [1, 2, 3]) await node.machines.store.add(key);
  const endsAt = cluster.now + 5_000;
  await cluster.until("several upkeeps have run", () => cluster.now > endsAt);
  expect(events.filter((event) => event === "state-large")).toHaveLength(3);
  expect(node.status().problems).toEqual([expect.stringContaining("beyond 35000 bytes")]);
  await node.machines.store.remove(1);
  expect(node.status().problems).toEqual([]);
});

test("a migration above the quota changes nothing, and succeeds after deletes", async () => {
  await using cluster = await TestCluster.start({ ...THREE_ROWS, nodes: 1 });
  for (const key of [1, 2, 3]) await cluster.node(1).machines.store.add(key);
  const migrate = ({ rows }: { rows: Table<number, string> }) => rows.set(4, ROW);
  const next = { store: define({ version: 2, previous: machines.store, migrate }) };
  const node = await cluster.deploy(1, next);
  await cluster.until("the migration fails", () =>
    node.status().problems.some((each) => /stays at version 1.*maxStateBytes is 35000/.test(each)),
  );
  await (await cluster.deploy(1, machines)).machines.store.remove(1);
  const migrated = await cluster.deploy(1, next);
  await cluster.until("it has migrated", () => migrated.status().machines[0]?.version === 2);
  expect(await migrated.read(({ store }) => store.rows.keys())).toEqual([2, 3, 4]);
});

test("the smallest member's limit applies, and a state above it can shrink", async () => {
  const options = { ...THREE_ROWS };
  await using cluster = await TestCluster.start(options);
  const leader = cluster.node(await cluster.serves());
  const { add, remove } = leader.machines.store;
  for (const key of [1, 2, 3]) await add(key);
  options.maxStateBytes = 15_000;
  await cluster.deploy((leader.log.node % 3) + 1, machines);
  await cluster.until("the leader knows", () => leader.status().memory.maxStateBytes === 15_000);
  expect(await remove(1)).toBe(true);
  await expect(add(1)).rejects.toMatchObject(FULL);
});

const key = fc.constantFrom(1, 1n, 0.5, "a", "円", [1], [1n]);
property(
  "the size of a table does not depend on its history",
  fc.property(fc.array(fc.tuple(key, fc.constantFrom(undefined, "a", "abc"))), (writes) => {
    const rows = new Rows();
    const copy = new Rows();
    for (const write of writes) rows.set(...write);
    for (const pair of rows.entries()) copy.set(...pair);
    expect(rows.clone().bytes).toBe(copy.bytes);
  }),
);

test.each([0, 1, 2, 3])("a snapshot that leaves the heap after chunk %i is unchanged", (last) => {
  const state = createState();
  for (let key = 0; key < 2_500; key++) openRows(state, "t").set(key, "a");
  const expected = [...encodeState(state)];
  const captured = new CapturedState(state);
  const chunks = Array.from(captured.chunks(), (chunk, index) => {
    openRows(state, "t").set(2_499 - index, "b");
    captured.onWritten(1, (written) => written > last);
    return chunk;
  });
  expect(chunks).toEqual(expected);
});

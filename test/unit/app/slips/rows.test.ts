/** A command cannot lose a change of a row, or miss a row through the type of its key. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineMachine, type Key, type Table, table } from "../../../../src/app/index.ts";
import { checkMachine, TestCluster } from "../../../../src/testing/index.ts";
import { isolateFastCheckSettings } from "../../../support/fast-check-settings.ts";

isolateFastCheckSettings();

const store = defineMachine({
  state: { rows: table<Key, string>() },
  commands: {
    get: ({ rows }, key: Key) => rows.get(key),
    has: ({ rows }, key: Key) => rows.has(key),
    set: ({ rows }, key: Key) => rows.set(key, "row"),
    delete: ({ rows }, key: Key) => rows.delete(key),
    move({ rows }, [from, to]: [Key, Key]) {
      rows.set(to, "moved");
      rows.delete(from);
    },
  },
});

test.each<[Key, Key]>([
  [12, "12"],
  ["12", 12],
  [2n ** 60n, `${2n ** 60n}`],
  [
    ["acme", 12],
    ["acme", "12"],
  ],
])("the key %o is not missed as %o, but can be converted", async (stored, given) => {
  await using cluster = await TestCluster.start({ machines: { store }, nodes: 1 });
  const node = cluster.node(1);
  await node.machines.store.set(stored);
  for (const name of ["get", "has", "set", "delete"] as const) {
    const call = node.machines.store[name](given);
    await expect(call).rejects.toMatchObject({ code: "TSO_COMMAND_FAILED" });
  }
  const read = node.read(({ store }) => store.rows.get(given));
  await expect(read).rejects.toMatchObject({ code: "TSO_INVALID_ARGUMENT" });
  expect(await node.read(({ store }) => store.rows.keys())).toEqual([stored]);
  await node.machines.store.move([stored, given]);
  expect(await node.read(({ store }) => store.rows.entries())).toEqual([[given, "moved"]]);
});

test("a key that only resembles a number, and a table with both types, are not refused", async () => {
  await using cluster = await TestCluster.start({ machines: { store }, nodes: 1 });
  const { get, set } = cluster.node(1).machines.store;
  await set(12);
  for (const key of ["012", "12.0", " 12", "13"]) expect(await get(key)).toBeUndefined();
  await set("totals");
  expect(await get("12")).toBeUndefined();
  await set("12");
  expect(await cluster.node(1).read(({ store }) => store.rows.size)).toBe(3);
});

interface Invoice {
  isPaid: boolean;
  notes: string[];
}
type Invoices = Table<number, Invoice>;
const state = { invoices: table<number, Invoice>() };
const add = ({ invoices }: { invoices: Invoices }) => invoices.set(1, { isPaid: false, notes: [] });
const QUICK = { seed: 1, runs: 10 };
const nothing = fc.constant(undefined);

function check(change: (row: Invoice, invoices: Invoices) => unknown, strict?: boolean) {
  const pay = ({ invoices }: { invoices: Invoices }) => {
    const [row] = invoices.values();
    if (row !== undefined) change(row, invoices);
  };
  const machine = defineMachine({ state, commands: { add, pay } });
  return checkMachine(machine, { ...QUICK, commands: { add: nothing, pay: nothing }, strict });
}

test.each<[string, Parameters<typeof check>[0]]>([
  ["a field", (row) => Object.assign(row, { isPaid: true })],
  ["an array", (row) => row.notes.push("paid")],
  [
    "a row after its set",
    (row, invoices) => {
      invoices.set(1, row);
      row.notes.push("paid");
    },
  ],
])("checkMachine finds a change of %s that is not stored", async (_, change) => {
  await expect(check(change)).rejects.toThrow(/^Command pay .* row 1 of table invoices/);
  await check(change, false);
});

test.each<[string, Parameters<typeof check>[0]]>([
  ["sets it", (row, invoices) => invoices.set(1, Object.assign(row, { isPaid: true }))],
  ["sets a copy", (row, invoices) => row.notes.push("a") && invoices.set(1, { ...row })],
  ["deletes it", (row, invoices) => row.notes.push("a") && invoices.delete(1)],
])("checkMachine accepts a command that changes a row, and %s", async (_, change) => {
  expect((await check(change)).commands.pay.tookEffect).toBeGreaterThan(0);
});

test("checkMachine finds a migration that does not store its change", async () => {
  const previous = defineMachine({ state, commands: { add } });
  const migrating = (isStored: boolean) =>
    defineMachine({
      state,
      commands: { add },
      version: 2,
      previous,
      migrate({ invoices }) {
        for (const [key, row] of invoices.entries()) {
          row.notes.push("migrated");
          if (isStored) invoices.set(key, row);
        }
      },
    });
  const options = { ...QUICK, commands: { add: nothing } };
  await expect(checkMachine(migrating(false), options)).rejects.toThrow(/^migrate .* row 1 of/);
  await checkMachine(migrating(true), options);
});

test("the fields of a row that was read are read-only, and a serving node compares no rows", async () => {
  const shop = defineMachine({
    state,
    commands: {
      add,
      preview({ invoices }) {
        const row = invoices.get(1);
        // @ts-expect-error: the change would not be stored.
        if (row !== undefined) row.isPaid = true;
        return row?.isPaid;
      },
    },
  });
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1 });
  await cluster.node(1).machines.shop.add();
  expect(await cluster.node(1).machines.shop.preview()).toBe(true);
});

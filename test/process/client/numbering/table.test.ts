/** Numbering through the operations of a table, which is in memory. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate as turn } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { createNumbering } from "../../../../src/client/numbering/numbering.ts";
import { StatementQueue } from "../../../../src/client/numbering/statements.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";
import { InvoiceTable, type Oracle, startOracle } from "../../../support/client/invoice-table.ts";

let oracle: Oracle;
let table: InvoiceTable;
beforeEach(async () => {
  oracle = await startOracle();
  table = new InvoiceTable();
});
afterEach(() => oracle.close());

function numbering(operations = {}, options = {}) {
  return oracle.connect().numbering({
    table: { ...table.operations, ...operations },
    first: 1n,
    onError: () => undefined,
    ...options,
  });
}

function failure(code: string, text: string): object {
  return { code, message: expect.stringContaining(text) };
}

describe("assign", () => {
  test("calls from separate callbacks share one read and one write, behind any backlog", async () => {
    for (let id = 0; id < 2_000; id++) table.insert(id, { key: "backlog" });
    const read = vi.fn(table.operations.read);
    const store = vi.fn(table.operations.store);
    const numbers = numbering({ read, store, pending: expect.fail });
    const calls = ["c", "a", "b"].map((id) => turn().then(() => numbers.assign(table.insert(id))));
    expect(await Promise.all(calls)).toEqual([1n, 2n, 3n]);
    expect(read.mock.calls).toEqual([[["a", "b", "c"]]]);
    expect(store.mock.calls).toMatchObject([[[{ id: "a" }, { id: "b" }, { id: "c" }]]]);
  });

  test("returns the row's own number if it was numbered manually", async () => {
    const row = table.insert("a");
    const store = () => table.store("a", 31n);
    expect(await numbering({ store }).assign(row)).toBe(31n);
    expect(await numbering().assign(row)).toBe(31n);
  });

  test.each([() => undefined, (rows: unknown) => rows])(
    "notices that %s stores nothing",
    async (store) => {
      const assigned = numbering({ store }).assign(table.insert("a"));
      await expect(assigned).rejects.toMatchObject(
        failure("TSO_INVALID_ARGUMENT", "still pending"),
      );
    },
  );

  test("does not let the operations join a transaction in the caller's async context", async () => {
    const transaction = new AsyncLocalStorage<InvoiceTable>();
    const read = (ids: string[]) => (transaction.getStore() ?? table).operations.read(ids);
    const numbers = numbering({ read });
    const uncommitted = new InvoiceTable();
    const assigned = transaction.run(uncommitted, () => numbers.assign(uncommitted.insert("a")));
    await expect(assigned).rejects.toThrow("after the commit");
  });

  test.each([
    ["array", { read: () => ({ rows: [] }) }],
    ["the number of a row", { read: () => [{ id: "a", key: "k", createdAt: 1 }] }],
    ["more than one row", { read: () => [...table.read(), ...table.read()] }],
    ["highest returned undefined", { highest: () => undefined }],
  ])("takes nothing after an invalid result: %s", async (text, operations) => {
    const assigned = numbering(operations).assign(table.insert("a"));
    await expect(assigned).rejects.toMatchObject(failure("TSO_INVALID_ARGUMENT", text));
    expect(await oracle.client.peekSeq("k")).toBeUndefined();
  });
});

test("misplaced options are refused, and so are two bare callbacks", () => {
  const { pending, store } = table;
  const misplaced = [table.operations, { table: "invoices" }, { pending, store }];
  for (const options of [...misplaced, { table: { pending, store } }]) {
    expect(() => oracle.client.numbering(options as never)).toThrow(
      /TSO_INVALID_OPTION: .*table .*postgresTable, or \{ pending, read, store, highest \}/,
    );
  }
  expect(() => numbering({}, { holdsWholeSeries: "false" })).toThrow("boolean");
});

describe("a series that the table already has", () => {
  beforeEach(() => void table.insert("older", { number: 30n }));

  test("is refused until it is initialised above the highest number", async () => {
    const numbers = numbering();
    const row = table.insert("a");
    const error = failure("TSO_SEQUENCE_IN_USE", "seq init KEY --first 31");
    expect(await numbers.sweep()).toMatchObject({ failed: [{ error, number: undefined }] });
    expect(await oracle.client.peekSeq("k")).toBeUndefined();
    await oracle.client.initSeq("k", 30n);
    await expect(numbers.assign(row)).rejects.toMatchObject(error);
    await oracle.client.initSeq("k", 31n);
    expect(await numbers.assign(row)).toBe(31n);
  });

  test("continues with holdsWholeSeries, also in processes that race", async () => {
    const assign = (id: string) =>
      numbering({}, { holdsWholeSeries: true }).assign(table.insert(id));
    expect((await Promise.all(["a", "b", "c"].map(assign))).sort()).toEqual([31n, 32n, 33n]);
  });

  test("is not raised if the oracle knows it", async () => {
    await oracle.client.getSeq("k", 2, { first: 1n });
    const assigned = numbering({}, { holdsWholeSeries: true }).assign(table.insert("a"));
    await expect(assigned).rejects.toMatchObject(failure("TSO_SEQUENCE_IN_USE", "#repair"));
    expect(await oracle.client.peekSeq("k")).toMatchObject({ next: 3n });
  });

  test.each([
    [0, "TSO_SEQUENCE_WENT_BACK"],
    [60_000, "TSO_SEQUENCE_IN_USE"],
  ])("gets no lower number from an oracle that is emptied %d ms later", async (laterMs, code) => {
    const emptied = await startOracle();
    onTestFinished(() => emptied.close());
    await oracle.client.initSeq("k", 31n);
    let now = 0;
    const timers = { ...realTimers, now: () => now };
    const context = { client: oracle.client, timers, deadlineMs: 60_000, createSeq: expect.fail };
    const numbers = createNumbering(context, { table: table.operations, first: 1n });
    expect(await numbers.assign(table.insert("a"))).toBe(31n);

    context.client = emptied.client;
    now = laterMs;
    const row = table.insert("b");
    await expect(numbers.assign(row)).rejects.toMatchObject({ code });
    await expect(numbers.assign(row)).rejects.toMatchObject({ code: "TSO_SEQUENCE_IN_USE" });
    expect(row.number).toBeNull();
  });
});

test("a new series is not refused if another process starts it during the check", async () => {
  const highest = async (key: string) => {
    await numbering().assign(table.insert("faster"));
    return table.operations.highest(key);
  };
  expect(await numbering({ highest }).assign(table.insert("slower"))).toBe(2n);
});

test("statements wait in a bounded queue, and one that hangs gives up its turn", async () => {
  const deadlines: (() => void)[] = [];
  const afterKeepingAlive = (_: number, run: () => void) => {
    deadlines.push(run);
    return () => undefined;
  };
  const timers = { ...realTimers, afterKeepingAlive };
  const queue = new StatementQueue({ timers, deadlineMs: 1 }, 1);
  const hanging = queue.run("store", () => new Promise(() => undefined));
  const statement = vi.fn();
  const [expired, ...others] = Array.from({ length: 10_000 }, () => queue.run("read", statement));
  await expect(queue.run("read", statement)).rejects.toMatchObject({ code: "TSO_OVERLOADED" });
  deadlines[1]?.();
  await expect(expired).rejects.toMatchObject({ code: "TSO_DEADLINE" });
  expect(statement).not.toHaveBeenCalled();
  deadlines[0]?.();
  await expect(hanging).rejects.toMatchObject({ code: "TSO_OUTCOME_UNKNOWN" });
  await Promise.all(others);
  expect(statement).toHaveBeenCalledTimes(9_999);
});

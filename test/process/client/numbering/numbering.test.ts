import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type {
  Numbering,
  NumberingTable,
  RowFailure,
  TableNumberingOptions,
} from "../../../../src/client/index.ts";
import { createNumbering } from "../../../../src/client/numbering/numbering.ts";
import { readPage } from "../../../../src/client/numbering/rows.ts";
import { BATCH_ROWS } from "../../../../src/client/numbering/statements.ts";
import { textOf } from "../../../../src/client/sequences/lost-request.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";
import { InvoiceTable, type Oracle, startOracle } from "../../../support/client/invoice-table.ts";
import { START_MS } from "../../../support/oracle/served.ts";
import { until } from "../../../support/until.ts";

const HOUR_MS = 3_600_000;
let oracle: Oracle;
let table: InvoiceTable;
let reports: { readonly error: Error; readonly failed: readonly RowFailure[] }[];

beforeEach(async () => {
  oracle = await startOracle();
  table = new InvoiceTable();
  reports = [];
});
afterEach(async () => {
  await oracle.close();
  vi.useRealTimers();
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

type Overrides = Partial<NumberingTable & Omit<TableNumberingOptions, "table">>;

function numbering(overrides: Overrides = {}, client = oracle.client): Numbering {
  const record: Overrides["onError"] = (error, failed) => reports.push({ error, failed });
  const { first, onError, ...operations } = { first: 1n, onError: record, ...overrides };
  return client.numbering({ table: { ...table.operations, ...operations }, first, onError });
}

/** Returns a `store` that updates only the rows with this ID. */
function storeOnly(id: string): NumberingTable["store"] {
  return (rows) => table.operations.store(rows.filter((row) => row.id === id));
}

function invalid(text: string): object {
  return { code: "TSO_INVALID_ARGUMENT", message: expect.stringContaining(text) };
}

async function expectNothingTaken(): Promise<void> {
  for await (const sequence of oracle.client.listSeqs()) expect(sequence).toBeUndefined();
}

describe("assign", () => {
  test("returns the same number for every spelling of an ID, and passes the stored ID on", async () => {
    const store = vi.fn(table.operations.store);
    const numbers = numbering({ store });
    table.insert(7n);
    for (const id of ["7", 7, 7n]) expect(await numbers.assign({ id, key: "k" })).toBe(1n);
    expect(store.mock.calls).toEqual([[[{ id: 7n, key: "k", number: 1n }]]]);
    expect(await numbers.assign(table.insert(0))).toBe(2n);
  });

  test("takes nothing before the commit, or for a row that was numbered in another way", async () => {
    const assigned = numbering().assign({ id: "uncommitted", key: "k" });
    await expect(assigned).rejects.toMatchObject(invalid("after the commit"));
    expect(await numbering().assign(table.insert("old", { number: 5n }))).toBe(5n);
    await expectNothingTaken();
  });

  test("refuses a key that differs from the stored one", async () => {
    table.insert("a", { key: "acme/2026" });
    const assigned = numbering().assign({ id: "a", key: "acme/2027" });
    await expect(assigned).rejects.toMatchObject(invalid("acme/2026"));
    await expectNothingTaken();
  });

  test("notices a store that skips one row, and stores the same number later", async () => {
    const numbers = numbering({ store: storeOnly("a") });
    expect(await numbers.assign(table.insert("a"))).toBe(1n);
    const row = table.insert("b");
    await expect(numbers.assign(row)).rejects.toMatchObject(invalid("still pending"));
    expect(await numbering().assign(row)).toBe(2n);
  });

  test("names createdAt and time zones if a row is dated ahead", async () => {
    const row = table.insert("a", { createdAt: new Date(START_MS + HOUR_MS) });
    const error = { message: expect.stringMatching(/createdAt, 2023-11-14T23:13.*time zone/) };
    await expect(numbering().assign(row)).rejects.toMatchObject(error);
    expect(await numbering().sweep()).toMatchObject({ failed: [{ row, error }] });
  });

  test("gives up on an operation that hangs", async () => {
    const numbers = numbering({ read: () => new Promise(() => undefined) }, oracle.connect(20));
    await expect(numbers.assign(table.insert("a"))).rejects.toMatchObject({ code: "TSO_DEADLINE" });
  });
});

describe("invalid input", () => {
  test.each([
    ["id", undefined],
    ["id", null],
    ["id", ""],
    ["id", 2 ** 53],
    ["id", {}],
    ["key", undefined],
    ["key", 2026],
    ["createdAt", undefined],
    ["createdAt", null],
    ["createdAt", "1/2/2026"],
    ["createdAt", new Date(Number.NaN)],
  ])("a row whose %s is %o is reported and takes nothing", async (field, value) => {
    const row = table.insert("a", { [field]: value });
    const error = invalid(`the ${field} of a row`);
    await expect(numbering().assign(row)).rejects.toMatchObject(error);
    expect(await numbering().sweep()).toMatchObject({ numbered: 0, failed: [{ row, error }] });
    await expectNothingTaken();
  });

  test.each([
    ["undefined", "same number"],
    [textOf({ session: 1, serial: 2 ** 53 - 2, blocks: [{ key: "k", count: 1 }] }), "reserved"],
  ])("a row with the ID %s takes nothing, but is audited", async (id, reason) => {
    await oracle.client.getSeq("other", 1); // opens session 1
    const error = invalid(reason);
    table.insert(id);
    await expect(numbering().assign({ id, key: "k" })).rejects.toMatchObject(error);
    expect(await numbering().sweep()).toMatchObject({ numbered: 0, failed: [{ error }] });
    const sequence = await oracle.client.peekSeq("k");
    expect(sequence?.next).toBe(sequence?.first);
    expect(await numbering().audit("k", () => table.read())).toMatchObject({ pending: [{ id }] });
  });

  test("rows that share an ID get no number", async () => {
    const row = table.insert(1);
    const { failed } = await numbering({ pending: () => [row, { ...row, id: "1" }] }).sweep();
    expect(failed).toMatchObject(Array(2).fill({ error: invalid("more than one row") }));
    await expectNothingTaken();
  });

  test("options and results of the wrong type are refused", async () => {
    expect(() => numbering({ store: undefined as never })).toThrow(/store/);
    expect(() => numbering({ first: 1 as never })).toThrow(/first/);
    expect(() => numbering({ onError: 1 as never })).toThrow(/onError/);
    expect(() => numbering().sweepEvery(0)).toThrow(/intervalMs/);
    const result = (): never => ({ rows: [] }) as never;
    await expect(numbering({ pending: result }).sweep()).rejects.toMatchObject(invalid("array"));
    await expect(numbering().audit("k", result)).rejects.toMatchObject(invalid("array"));
    await expect(numbering().audit("k", [] as never)).rejects.toMatchObject(invalid("function"));
    const audit = numbering().audit("k", () => [{ id: "a" } as never]);
    await expect(audit).rejects.toMatchObject(invalid("the number of a row"));
  });

  test.each([
    new Date(START_MS),
    START_MS,
    BigInt(START_MS),
    `${START_MS}`,
    START_MS / 1000,
    `${START_MS / 1000}.000000`,
    "2023-11-14T22:13:20.000Z",
    "2023-11-14 22:13:20",
    "2023-11-14 23:13:20.000456+01",
    "2023-11-14 16:43:20.000 -05:30",
  ])("createdAt %o is the same time in any time zone", (createdAt) => {
    vi.stubEnv("TZ", "Asia/Tokyo");
    const { valid } = readPage([{ id: "a", key: "k", createdAt }], 10);
    expect(valid.get("a")?.sinceMs).toBe(START_MS);
  });
});

describe("sweep", () => {
  test("reaches the rows behind several pages of failures, and reports each failure once", async () => {
    for (let index = 0; index < 1_100; index++) {
      table.insert(`invalid-${index}`, { id: "" });
      table.insert(`refused-${index}`, { createdAt: START_MS + 24 * HOUR_MS });
      table.insert(`unstored-${index}`, { key: "other" });
    }
    const last = table.insert("last");
    const store: NumberingTable["store"] = (rows) => {
      if (rows.some(({ id }) => id !== "last")) throw new Error("a trigger refused the update");
      return table.operations.store(rows);
    };
    const { numbered, failed } = await numbering({ store }).sweep();
    expect([numbered, failed.length, last.number]).toEqual([1, 3_300, 1n]);
    expect(failed.filter(({ number }) => number !== undefined)).toHaveLength(1_100);
    expect(reports).toMatchObject([{ error: { message: expect.stringContaining("3300") } }]);
    expect(reports[0]?.failed).toHaveLength(3_300);
  });

  test("reports a store that has no effect, and stores the same number later", async () => {
    const row = table.insert("a");
    expect(await numbering({ store: () => undefined }).sweep()).toMatchObject({
      numbered: 0,
      failed: [{ row, number: 1n, error: invalid("still pending") }],
    });
    expect(await numbering().sweep()).toEqual({ numbered: 1, failed: [] });
    expect(row.number).toBe(1n);
  });

  test("reaches the rows behind those whose store hangs", async () => {
    for (let id = 0; id < BATCH_ROWS; id++) table.insert(id);
    const last = table.insert("last");
    await oracle.client.initSeq("k", 1n);
    const store: NumberingTable["store"] = (rows) =>
      rows.every(({ id }) => id === "last")
        ? table.operations.store(rows)
        : new Promise(() => undefined);
    const createSeq = async () => (await oracle.client.peekSeq("k")) ?? expect.unreachable();
    const numbers = createNumbering(
      { client: oracle.client, timers: realTimers, deadlineMs: 20, createSeq },
      { table: { ...table.operations, store }, onError: () => undefined },
    );
    const failed = Array(BATCH_ROWS).fill({ error: { code: "TSO_OUTCOME_UNKNOWN" } });
    expect(await numbers.sweep()).toMatchObject({ numbered: 1, failed });
    expect(last.number).toBe(BigInt(BATCH_ROWS + 1));
  });

  test("ends although pending keeps returning a page of numbered rows", async () => {
    for (let id = 0; id < 1_000; id++) table.insert(id);
    const pending = (limit: number) => [...table.rows.values()].slice(0, limit);
    const failed = Array(1_000).fill({ error: invalid("still pending") });
    expect(await numbering({ pending }).sweep()).toMatchObject({ numbered: 0, failed });
  });

  test("ends although rows keep arriving", async () => {
    const pending: NumberingTable["pending"] = (limit) => {
      table.insert(table.rows.size);
      return table.pending(limit);
    };
    expect(await numbering({ pending }).sweep()).toEqual({ numbered: 1, failed: [] });
  });

  test("fails as a whole if the servers are unavailable", async () => {
    for (let id = 0; id < 2 * BATCH_ROWS; id++) table.insert(id, { key: `k${id}` });
    await oracle.close();
    oracle = await startOracle({ memory: { leads: false } });
    const client = oracle.connect(20);
    const highest = vi.fn(table.operations.highest);
    await expect(numbering({ highest }, client).sweep()).rejects.toThrow(
      /TSO_(NO_LEADER|DEADLINE|OUTCOME_UNKNOWN)/,
    );
    expect(highest).toHaveBeenCalledTimes(BATCH_ROWS);
  });

  test.each([undefined, () => Promise.reject(new Error("no logger"))])(
    "emits a warning if onError is %o",
    async (onError) => {
      const warn = vi.spyOn(process, "emitWarning").mockReturnValue();
      table.insert("a", { key: "" });
      await numbering({ onError }).sweep();
      expect(await until("it warns", () => warn.mock.calls[0])).toMatchObject([
        expect.stringContaining("row 'a'"),
        { code: "TSO_SWEEP_FAILED" },
      ]);
    },
  );
});

describe("sweepEvery", () => {
  test("continues after a failed sweep, and reports it", async () => {
    const cause = new Error("the database is down");
    const pending = vi.fn(table.pending).mockRejectedValueOnce(cause);
    const row = table.insert("a");
    const sweeper = numbering({ pending }).sweepEvery(1);
    await until("the row has a number", () => row.number ?? undefined);
    await sweeper.stop();
    expect(reports).toMatchObject([{ error: { cause }, failed: [] }]);
  });

  test("stops after the rows in flight, and starts no others", async () => {
    for (let id = 0; id < BATCH_ROWS + 100; id++) table.insert(id);
    const entered = Promise.withResolvers<void>();
    const released = Promise.withResolvers<void>();
    const store: NumberingTable["store"] = async (rows) => {
      entered.resolve();
      await released.promise;
      return table.operations.store(rows);
    };
    const sweeper = numbering({ store }).sweepEvery(HOUR_MS);
    await entered.promise;
    const stopped = sweeper.stop().then(() => table.pending(table.rows.size).length);
    await until("all workers have a number", async () => {
      const next = (await oracle.client.peekSeq("k"))?.next;
      return next === BigInt(BATCH_ROWS + 1) || undefined;
    });
    released.resolve();
    expect(await stopped).toBe(100);
    await sweeper.stop();
    expect(reports).toEqual([]);
  });

  test("leaves no timer behind when the client is closed", async () => {
    const running = new Set<number>();
    const afterKeepingAlive = (ms: number): (() => void) => {
      running.add(ms);
      return () => running.delete(ms);
    };
    const { client } = oracle;
    const context = {
      client,
      timers: { ...realTimers, afterKeepingAlive },
      deadlineMs: 1_000,
      createSeq: expect.fail,
    };
    createNumbering(context, { table: table.operations }).sweepEvery(HOUR_MS);
    await until("it waits for the next sweep", () => running.has(HOUR_MS) || undefined);
    await client.close();
    await expect.poll(() => [...running]).toEqual([]);
  });
});

describe("audit", () => {
  const audit = () => numbering().audit("k", () => table.read());

  test("names each kind of problem", async () => {
    const numbers = numbering();
    for (const id of ["good", "deleted", "changed"]) await numbers.assign(table.insert(id));
    table.rows.delete("deleted");
    table.insert("changed", { number: 1n });
    await oracle.client.getSeq("k", 3); // 4 to 6
    table.insert("unclaimed", { number: 4n });
    table.insert("ahead", { number: 99n });
    table.insert("older", { number: 0n });
    table.insert("thief", { number: 7n });
    await oracle.client.getSeq("k", 2, { claim: table.insert("waiting").id.toString() }); // 7 and 8
    expect(await audit()).toEqual({
      status: "inconsistent",
      problems: [
        { type: "wrong-number", id: "changed", number: 1n, claimed: 3n },
        { type: "not-granted", id: "ahead", number: 99n },
        { type: "not-granted", id: "thief", number: 7n },
        { type: "claim-without-row", id: "deleted", number: 2n },
        { type: "duplicate", number: 1n, ids: ["good", "changed"] },
        { type: "gap", from: 5n, through: 6n },
        { type: "gap", from: 8n, through: 8n },
      ],
      pending: [{ id: "waiting", claimed: 7n }],
      verified: 1,
      unverified: 2,
    });
  });

  test.each([
    { older: [5n, 6n, 7n], gaps: [] },
    { older: [5n, 6n], gaps: [7n] },
    { older: [5n, 7n], gaps: [6n] },
  ])("finds the gaps $gaps if 8 continues the older rows $older", async ({ older, gaps }) => {
    for (const number of older) table.insert(number, { number });
    await oracle.client.initSeq("k", 8n);
    await numbering().assign(table.insert("new"));
    const expected = gaps.map((number) => ({ type: "gap", from: number, through: number }));
    expect((await audit()).problems).toEqual(expected);
  });

  test("accepts rows that are numbered just before and after it reads them", async () => {
    const numbers = numbering();
    await numbers.assign(table.insert("earlier"));
    const report = await numbers.audit("k", async function* () {
      await numbers.assign(table.insert("before"));
      table.insert("during");
      yield* table.read().map(({ id, number }) => ({ id, number: number?.toString() ?? null }));
      table.insert("after");
      await numbers.sweep();
    });
    const pending = [{ id: "during", claimed: 3n }];
    expect(report).toEqual({
      status: "pending",
      problems: [],
      pending,
      verified: 2,
      unverified: 0,
    });
  });

  test("with expired claims, no row gets a second number, and gaps are still found", async () => {
    await oracle.close();
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
    oracle = await startOracle({ claims: { retentionMs: HOUR_MS } });
    const old = table.insert("old");
    await numbering().assign(old);
    const failing = numbering({ store: () => Promise.reject(new Error("refused")) });
    await expect(failing.assign(table.insert("stuck"))).rejects.toThrow("refused");
    oracle.clock.now += 2 * HOUR_MS;
    await until("the claims have expired", async () => {
      await oracle.client.getTs();
      vi.advanceTimersByTime(60_000);
      return (await audit()).verified === 0 || undefined;
    });

    table.insert("new", { createdAt: oracle.clock.now });
    expect(await numbering().sweep()).toMatchObject({
      numbered: 1,
      failed: [
        {
          row: { id: "stuck" },
          error: { code: "TSO_CLAIM_FORGOTTEN", message: expect.stringContaining("createdAt") },
        },
      ],
    });
    expect(await numbering().assign(old)).toBe(1n);
    expect(await audit()).toEqual({
      status: "inconsistent",
      problems: [{ type: "gap", from: 2n, through: 2n }],
      pending: [{ id: "stuck", claimed: undefined }],
      verified: 1,
      unverified: 1,
    });
  });
});

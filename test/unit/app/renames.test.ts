/** A renamed table keeps its rows or is refused, and a version leaves other tables readable. */
import { describe, expect, test } from "vitest";
import { defineMachine, type Transaction, table } from "../../../src/app/index.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { addRecord, findRename } from "../../../src/machine/declared-tables.ts";
import { Definition } from "../../../src/machine/definition.ts";
import { Rows } from "../../../src/machine/tables/rows.ts";
import { TestCluster } from "../../../src/testing/index.ts";
import { startOnInputs } from "../../support/app/input-log.ts";
import { expectExit } from "../../support/exits.ts";
import { createShop, type Shop } from "../../support/shop-releases.ts";

const receipts = createShop({ receipts: "receipts" });
const sales = createShop({ sales: "sales" });
const REMEDIES = /receipts.*storedAs\("receipts"\).*dropped: \["receipts"\]/;

type Tables = Record<string, Map<string, bigint>>;
type Cluster = TestCluster<{ shop: Shop }>;

async function startShop(nodes: number, options: object = {}) {
  const warnings: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => warnings.push(fields) };
  const cluster = await TestCluster.start({
    machines: { shop: receipts },
    nodes,
    logger,
    ...options,
  });
  await cluster.node(1).machines.shop.buy({ order: "order-1" });
  return Object.assign(cluster, { warnings });
}

async function rollOut(cluster: Cluster, shop: Shop): Promise<void> {
  for (const id of cluster.ids) {
    const node = await cluster.deploy(id, { shop });
    await node.read(() => undefined);
  }
  await cluster.pass(2_500);
}

async function expectRefusal(cluster: Cluster, id: number, shop: Shop, message = REMEDIES) {
  const node = await cluster.deploy(id, { shop });
  const outcomes = await Promise.allSettled([
    node.read(() => "served"),
    node.machines.shop.buy({ order: "order-refused" }),
  ]);
  const refusal = { status: "rejected", reason: { message: expect.stringMatching(message) } };
  expect(outcomes).toMatchObject([refusal, refusal]);
  await expect(node.done).rejects.toMatchObject({ code: "TSO_WRONG_FORMAT" });
  await expectExit(cluster, message);
}

describe("a table with another name in the code", () => {
  test("keeps its rows, indexes and feed through a rollout and a rollback", async () => {
    const declared = table<string, { number: bigint }>().indexed({ byNumber: ["number"] });
    const feed = { retentionBytes: 10_000 };
    const take = (tx: Transaction) => ({ number: tx.nextNumber("n") });
    const before = defineMachine({
      state: { receipts: declared },
      feed,
      commands: { buy: (all, id: string, tx) => all.receipts.set(id, take(tx)) },
    });
    const after = defineMachine({
      state: { sales: declared.storedAs("receipts") },
      feed,
      commands: { buy: (all, id: string, tx) => all.sales.set(id, take(tx)) },
    });
    await using cluster = await TestCluster.start({ machines: { shop: before } });
    await cluster.node(1).machines.shop.buy("a");
    for (const id of [1, 2, 3]) {
      await (await cluster.deploy(id, { shop: after })).machines.shop.buy(`${id}`);
    }
    const node = await cluster.deploy(1, { shop: after });
    const ids = ["a", "1", "2", "3"];
    expect(await node.read(({ shop }) => shop.sales.index("byNumber").keys())).toEqual(ids);
    expect((await node.changes("shop").next()).value.writes).toMatchObject([{ table: "sales" }]);
    const scanned = (await node.scan("shop")).entries("sales")[Symbol.asyncIterator]();
    expect((await scanned.next()).value).toEqual(["1", { number: 1n }]);
    const [status] = node.status().machines;
    expect(status).toMatchObject({ rows: { sales: 4 }, problems: [] });
    expect(Object.keys(status?.bytes ?? {})).toEqual(["sales", "#changes"]);
    const rolledBack = await cluster.deploy(1, { shop: before });
    expect(await rolledBack.read(({ shop }) => shop.receipts.size)).toBe(4);
  });

  test("keeps its rows in a new version", async () => {
    await using cluster = await startShop(1);
    const shop = createShop({ sales: "receipts" }, { version: 2, previous: receipts });
    const node = await cluster.deploy(1, { shop });
    await cluster.until("version 2 is active", () => node.status().machines[0]?.version === 2);
    expect(await node.machines.shop.buy({ order: "order-1" })).toBe(1n);
  });
});

describe("a release that loses a table with rows and adds another", () => {
  const migrate = () => undefined;
  const RELEASES = {
    "the same version": sales,
    "the version before a migration": createShop(
      { sales: "sales" },
      { version: 2, previous: sales, migrate },
    ),
    "a later version than the one that loses it": createShop(
      { sales: "sales" },
      { version: 2, previous: createShop({}) },
    ),
  };

  test.each(Object.entries(RELEASES))("is refused on a single node, in %s", async (_, shop) => {
    await using cluster = await startShop(1);
    await expectRefusal(cluster, 1, shop);
    const node = await cluster.deploy(1, { shop: receipts });
    expect(await node.machines.shop.buy({ order: "order-1" })).toBe(1n);
    expect(await node.machines.shop.buy({ order: "order-2" })).toBe(2n);
  });

  test("is refused on a member, and the other members keep running", async () => {
    await using cluster = await startShop(3);
    const refused = await cluster.serves();
    await expectRefusal(cluster, refused, sales);
    const other = cluster.node((refused % 3) + 1);
    expect(await other.machines.shop.buy({ order: "order-2" })).toBe(2n);
  });

  test("is refused on a new disk that loads a snapshot", async () => {
    await using cluster = await startShop(3, { core: { snapshotEntries: 5 } });
    for (let at = 0; at < 30; at++) await cluster.node(1).machines.shop.buy({ order: `${at}` });
    const node = cluster.node(await cluster.join({ shop: sales }));
    await expect(node.read(() => "served")).rejects.toThrow(REMEDIES);
    await expectExit(cluster, REMEDIES);
  });

  test("runs with dropped, and its rollback finds the rows until the next version", async () => {
    await using cluster = await startShop(1);
    const dropping = createShop({ sales: "sales" }, { dropped: ["receipts"] });
    await rollOut(cluster, dropping);
    expect(await cluster.node(1).machines.shop.buy({ order: "order-2" })).toBe(2n);
    await rollOut(cluster, receipts);
    expect(await cluster.node(1).machines.shop.buy({ order: "order-1" })).toBe(1n);
    await rollOut(cluster, createShop({ sales: "sales" }, { version: 2, previous: dropping }));
    expect(Object.keys(cluster.node(1).status().machines[0]?.bytes ?? {})).toEqual(["sales"]);
  });

  test("runs if its version drops the table, which migrate can still read", async () => {
    await using cluster = await startShop(1);
    const migrate = (next: Tables, previous: Tables) =>
      void next["sales"]?.set("order-1", previous["receipts"]?.get("order-1") ?? 0n);
    const options = { version: 2, previous: receipts, dropped: ["receipts"], migrate };
    await rollOut(cluster, createShop({ sales: "sales" }, options));
    const [status] = cluster.node(1).status().machines;
    expect(status).toMatchObject({ version: 2, problems: [] });
    expect(Object.keys(status?.bytes ?? {})).toEqual(["sales"]);
    expect(await cluster.node(1).machines.shop.buy({ order: "order-1" })).toBe(1n);
  });

  test("is only suspected in data without a record of its tables", async () => {
    // A log of inputs has no record either. Snapshots replace the call, which would run again.
    await using cluster = await startOnInputs({ machines: { shop: receipts }, nodes: 1 });
    await cluster.inputs.call("shop", "buy", { order: "order-1" });
    const { log, oracle } = cluster.node(1);
    for (let count = 0; count < 3; count++) {
      await cluster.pass(1_500);
      await oracle.getSeq("other");
      await log.snapshot({ deadlineMs: 10_000, signal: undefined });
    }
    await rollOut(cluster, sales);
    expect(cluster.node(1).status().problems).toContainEqual(expect.stringMatching(REMEDIES));
  });
});

test("a release that added a table can be rolled back, and a migration keeps that table", async () => {
  await using cluster = await startShop(3);
  const both = { receipts: "receipts", notes: "notes" };
  await rollOut(cluster, createShop(both));
  await cluster.node(1).machines.shop.buy({ order: "order-2" });
  await rollOut(cluster, receipts);
  expect(cluster.warnings).toContainEqual({
    event: "table-undeclared",
    machine: "shop",
    table: "notes",
  });
  const v2 = { version: 2, previous: receipts };
  await rollOut(cluster, createShop({ receipts: "receipts" }, v2));
  await rollOut(cluster, createShop(both, v2));
  expect(cluster.node(1).status().machines[0]).toMatchObject({ version: 2, rows: { notes: 1 } });
});

test("the rename of an empty table cannot be rolled back once the new table has rows", async () => {
  await using cluster = await TestCluster.start({ machines: { shop: sales }, nodes: 1 });
  await cluster.pass(1_500);
  await rollOut(cluster, receipts);
  await cluster.node(1).machines.shop.buy({ order: "order-1" });
  await expectRefusal(cluster, 1, sales);
});

test("a table that a leader without a record has filled is not taken for a renamed one", () => {
  const declare = (...names: string[]) =>
    new Definition({
      state: Object.fromEntries(names.map((name) => [name, table()])),
      commands: {},
    });
  const filled = new Rows();
  filled.set(1, "row");
  const empty = { active: { version: 0, commands: [] }, tables: new Map() };
  const active = addRecord({ version: 1, commands: [] }, empty, declare("a"));
  const state = { active, tables: new Map([["b", filled]]) };
  expect(findRename(state, declare("a"))).toEqual({ status: "none" });
  expect(findRename(state, declare("c"))).toEqual({ status: "certain", lost: ["b"], added: ["c"] });
  // Release 0.2.0 reads these bytes as a list of commands, so their form must not change.
  expect(addRecord({ version: 1, commands: ["buy"] }, state, declare("c")).commands).toEqual([
    "buy",
    "#tables=a;b,c",
  ]);
});

describe("a new version", () => {
  const names = { receipts: "receipts", accounts: "accounts" };
  const v1 = createShop(names);
  const listUnreadable = (warnings: LogFields[]) =>
    warnings.filter(({ event }) => event === "table-unreadable").map((each) => each["table"]);

  test.each([
    [["receipts"], ["accounts"], []],
    [undefined, [], ["receipts", "accounts"]],
  ])(
    "with changedTables %j leaves %j readable, and warns of %j",
    async (changedTables, readable, warned) => {
      await using cluster = await startShop(3, { machines: { shop: v1 } });
      const shop = createShop(names, { version: 2, previous: v1, changedTables });
      const node = await cluster.deploy(3, { shop });
      for (const name of Object.keys(names)) {
        const size = node.read((all) => all.shop[name]?.size);
        if ((readable as string[]).includes(name)) expect(await size).toBe(1);
        else await expect(size).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
      }
      expect(listUnreadable(cluster.warnings)).toEqual(warned);
    },
  );

  test.each([
    [{ sales: "sales", accounts: "accounts" }, {}, '"receipts"'],
    [{ sales: "sales", accounts: "accounts" }, { migrate() {} }, '"receipts"'],
    [{ receipts: "other", accounts: "accounts" }, {}, '"receipts"'],
    [{ accounts: "accounts" }, { dropped: ["receipts.byNumber"] }, '"receipts"'],
    [{}, { dropped: ["receipts"] }, '"accounts"'],
    [{}, {}, '"receipts", "accounts"'],
  ])("with the tables %j and %j is refused, because it omits %s", (tables, options, omitted) => {
    const define = () => createShop(tables, { version: 2, previous: v1, ...options });
    expect(define).toThrow(`add dropped: [${omitted}]`);
    expect(define).toThrow(expect.objectContaining({ code: "TSO_INVALID_OPTION" }));
  });

  test("names an omitted table by its stored name, and need not repeat an earlier drop", () => {
    const options = { version: 2, previous: v1, dropped: ["accounts"] };
    const v2 = createShop({ sales: "receipts" }, options);
    expect(() => createShop({ sales: "sales" }, { version: 3, previous: v2 })).toThrow(REMEDIES);
    expect(createShop({ sales: "receipts" }, { version: 3, previous: v2 }).version).toBe(3);
  });

  test("does not make a table readable that a version in between changes", async () => {
    await using cluster = await startShop(3, { machines: { shop: v1 } });
    const v2 = createShop(names, { version: 2, previous: v1, changedTables: ["receipts"] });
    const shop = createShop(names, { version: 3, previous: v2, changedTables: [] });
    const node = await cluster.deploy(3, { shop });
    expect(await node.read((all) => all.shop["accounts"]?.size)).toBe(1);
    await expect(node.read((all) => all.shop["receipts"])).rejects.toThrow("version 1 is active");
  });

  test("is not activated if its migration writes to a table that it does not list", async () => {
    await using cluster = await startShop(1, { machines: { shop: v1 } });
    const migrate = (tables: Tables) => void tables["accounts"]?.set("a", 0n);
    await rollOut(
      cluster,
      createShop(names, { version: 2, previous: v1, changedTables: ["receipts"], migrate }),
    );
    expect(cluster.node(1).status().machines[0]).toMatchObject({
      version: 1,
      problems: [expect.stringContaining("table accounts, so changedTables must list it")],
    });
  });
});

test.each([
  ["stored as a", () => createShop({ a: "a", b: "a" })],
  ["'a#b'", () => table().storedAs("a#b")],
  ["dropped is [ 'a' ]", () => createShop({ b: "a" }, { dropped: ["a"] })],
  ["dropped is 'b'", () => createShop({ a: "a" }, { dropped: "b" })],
  ["changedTables is [ 'b' ]", () => createShop({ a: "a" }, { changedTables: ["b"] })],
])("a wrong declaration is refused: %s", (message, define) => {
  expect(define).toThrow(message);
  expect(define).toThrow(expect.objectContaining({ code: "TSO_INVALID_OPTION" }));
});

/** Named queries, called on a node. */
import { expect, test } from "vitest";
import { z } from "zod";
import { defineMachine, query, type Table, table } from "../../../../src/app/index.ts";
import { TestCluster } from "../../../../src/testing/index.ts";

const state = { stock: table<string, number>() };
const shop = defineMachine({
  state,
  commands: {
    put({ stock }, count: number, tx) {
      stock.set("nails", count);
      return tx.user;
    },
  },
  queries: {
    count: query(z.strictObject({ item: z.string().default("nails") }), ({ stock }, { item }) =>
      stock.get(item),
    ),
    user: (_tables, _input, { user }) => user,
    text: (_tables, length: number) => "x".repeat(length),
    page: ({ stock }, token: string) => stock.page({ token }),
    refusing(_tables, _input, { refuse }) {
      throw refuse("sold out", { code: "shortage", data: { left: 0 } });
    },
    throwing() {
      throw new RangeError("a bug");
    },
    writing: ({ stock }) => (stock as Table<string, number>).set("nails", 99),
    promising: () => Promise.resolve(1) as never,
    leaking: ({ stock }) => stock,
  },
});

test("a query runs its schema, and a call on a node has no user", async () => {
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1 });
  const { machines, queries } = cluster.node(1);
  expect(await machines.shop.put(3)).toBeUndefined();
  expect(await queries.shop.user()).toBeUndefined();
  expect(await queries.shop.count({})).toBe(3);
  await expect(queries.shop.count({ item: 7 } as never)).rejects.toMatchObject({
    code: "TSO_INVALID_ARGUMENT",
    detail: expect.stringContaining("item"),
  });
});

test("a node that is cut off gives no stale answer, and then sees the latest command", async () => {
  await using cluster = await TestCluster.start({ machines: { shop } });
  const leader = await cluster.serves();
  const follower = (leader % 3) + 1;
  await cluster.node(follower).machines.shop.put(1);
  cluster.partition(follower, 3_000);
  await cluster.node(leader).machines.shop.put(2);
  const { count } = cluster.node(follower).queries.shop;
  await expect(count({}, { deadlineMs: 500 })).rejects.toMatchObject({ code: "TSO_NO_LEADER" });
  expect(await count({})).toBe(2);
});

test("queries append nothing to the log", async () => {
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1 });
  const node = cluster.node(1);
  await node.machines.shop.put(1);
  await cluster.pass(5_000);
  const { appliedThrough } = node.status();
  for (let turn = 0; turn < 20; turn++) await node.queries.shop.count({});
  expect(node.status().appliedThrough).toBe(appliedThrough);
});

test.each<[string, unknown, object]>([
  ["text", 256 * 1024, { code: "TSO_COMMAND_FAILED", detail: expect.stringContaining("262144") }],
  ["page", "damaged", { code: "TSO_INVALID_ARGUMENT", detail: expect.stringContaining("token") }],
  [
    "refusing",
    0,
    { code: "TSO_COMMAND_REFUSED", refusal: { code: "shortage", data: { left: 0 } } },
  ],
  ["throwing", 0, { code: "TSO_COMMAND_FAILED", cause: expect.any(RangeError) }],
  ["writing", 0, { detail: expect.stringContaining("read-only") }],
  ["promising", 0, { code: "TSO_COMMAND_FAILED", detail: expect.stringContaining("synchronous") }],
  ["leaking", 0, { code: "TSO_COMMAND_FAILED" }],
  ["put", 0, { code: "TSO_INVALID_ARGUMENT", detail: expect.stringContaining("no query put") }],
])("the query %s fails, and changes nothing", async (name, input, expected) => {
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1 });
  const { machines, queries } = cluster.node(1);
  await machines.shop.put(1);
  await expect(Reflect.get(queries.shop, name)(input)).rejects.toMatchObject(expected);
  expect(await queries.shop.count({})).toBe(1);
  expect(await queries.shop.text(255 * 1024)).toHaveLength(255 * 1024);
});

test.each([
  [{ put: () => 1 }, "no command has"],
  [{ count: async () => 1 }, "synchronous"],
  [{ count: 1 }, "function"],
])("a definition with the queries %o is refused", (queries, expected) => {
  const define = () => defineMachine({ state, commands: { put() {} }, queries: queries as never });
  expect(define).toThrow(new RegExp(`TSO_INVALID_OPTION.*${expected}`));
});

test("a new query works on the first node of a rollout", async () => {
  const before = defineMachine({ state, commands: shop.commands });
  await using cluster = await TestCluster.start({ machines: { shop: before } });
  await cluster.node(1).machines.shop.put(4);
  const node = await cluster.deploy(2, { shop });
  expect(await node.queries.shop.count({})).toBe(4);
});

test("a query of a new version fails until the migration, instead of reading old rows", async () => {
  const next = defineMachine({
    version: 2,
    previous: shop,
    state: { stock: table<string, string>() },
    migrate({ stock }, previous) {
      for (const [item, count] of previous.stock.entries()) stock.set(item, `${count} left`);
    },
    commands: {},
    queries: { count: ({ stock }) => stock.get("nails") },
  });
  await using cluster = await TestCluster.start({ machines: { shop } });
  await cluster.node(1).machines.shop.put(4);
  const node = await cluster.deploy(1, { shop: next });
  await expect(node.queries.shop.count()).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  for (const id of [2, 3]) await cluster.deploy(id, { shop: next });
  await cluster.until("the migration", () => node.status().machines[0]?.version === 2);
  expect(await node.queries.shop.count()).toBe("4 left");
});

/** Declared indexes on whole nodes, in virtual time. */
import { expect, expectTypeOf, test } from "vitest";
import { defineMachine, table } from "../../../src/app/index.ts";
import { TestCluster } from "../../../src/testing/index.ts";

type Invoice = { customer: string; number: number; lines?: string[] };

const plain = defineMachine({
  state: { invoices: table<string, Invoice>() },
  commands: {
    put({ invoices }, rows: [string, Invoice][]) {
      for (const [id, row] of rows) invoices.set(id, row);
    },
  },
});
const indexed = defineMachine({
  state: {
    invoices: plain.state.invoices.indexed({
      byCustomer: ["customer", "number"],
      byNumber: { fields: ["number"], unique: true },
    }),
    others: table<string, Invoice>({ indexes: { byCustomer: ["customer"] } }),
  },
  commands: plain.commands,
  feed: { retentionBytes: 10_000 },
});

test("an index and a feed are added by the first node of a deploy, and removed by the last", async () => {
  await using cluster = await TestCluster.start({ machines: { m: plain } });
  const { put } = cluster.node(1).machines.m;
  await put(
    Array.from({ length: 1_200 }, (_, number) => [
      `i${number}`,
      { customer: `c${number % 3}`, number },
    ]),
  );
  const node = await cluster.deploy(2, { m: indexed });
  const found = await node.read(({ m }) => {
    expectTypeOf(m.invoices.index("byCustomer").get)
      .parameter(0)
      .toEqualTypeOf<readonly [string, number]>();
    expectTypeOf(m.others.index("byCustomer").values({ prefix: ["c"] })).toEqualTypeOf<Invoice[]>();
    return [
      m.invoices.index("byCustomer").keys({ prefix: ["c1"], after: ["c1", 994], limit: 2 }),
      m.invoices.index("byNumber").get([999]),
    ];
  });
  expect(found).toEqual([["i997", "i1000"], { customer: "c0", number: 999 }]);

  const scan = await node.scan("m");
  const row = { customer: "new", number: 5 };
  await expect(put([["again", row]])).rejects.toMatchObject({
    refusal: { data: { index: "byNumber" } },
  });
  await put([["i5", row]]);
  const scanned: string[] = [];
  for await (const [, each] of scan.entries("invoices", { from: "i5", limit: 1 }))
    scanned.push(each.customer);
  expect(scanned).toEqual(["c2"]);
  const { value } = await node.changes("m", { after: scan.cursor }).next();
  expect(value.writes).toEqual([{ type: "set", table: "invoices", key: "i5", row }]);

  await cluster.deploy(2, { m: plain });
  await cluster.pass(3_000);
  await put([["again", row]]);
  expect(new Set(await cluster.states()).size).toBe(1);
});

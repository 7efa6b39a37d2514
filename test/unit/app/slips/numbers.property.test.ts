/** A command cannot lose a number that it has taken, whatever the order of its steps. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { defineMachine, table } from "../../../../src/app/index.ts";
import { TestCluster } from "../../../../src/testing/index.ts";
import { property } from "../../../support/property.ts";

const KEYS = ["invoices", "receipts"] as const;
const TABLES = ["documents", "audit"] as const;
const FIRST = 1_001n;

const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ type: fc.constant("take"), key: fc.constantFrom(...KEYS) }) },
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constantFrom("read", "write", "write", "catch"),
      table: fc.constantFrom(...TABLES),
    }),
  },
  fc.record({ type: fc.constant("return") }),
);
const script = fc.record({
  steps: fc.array(step, { maxLength: 7 }),
  result: fc.constantFrom("nothing", "numbers", "labels", "refusal"),
});
type Script = typeof script extends fc.Arbitrary<infer T> ? T : never;

/** A write stores every number that the command has taken so far. */
const books = defineMachine({
  state: { documents: table<number, unknown>(), audit: table<number, unknown>() },
  commands: {
    run(tables, { steps, result }: Script, tx) {
      const numbers: bigint[] = [];
      for (const each of steps) {
        if (each.type === "return") break;
        if (each.type === "take") {
          numbers.push(tx.nextNumber(each.key, { first: FIRST }));
          continue;
        }
        const rows = tables[each.table];
        if (each.type === "read") rows.get(0);
        if (each.type === "write") rows.set(rows.size, numbers);
        try {
          if (each.type === "catch") rows.set(rows.size, [numbers, () => "not storable"]);
        } catch {}
      }
      if (result === "refusal") tx.refuse("no");
      if (result === "labels") return { labels: numbers.map((number) => `INV-00${number}`) };
      return result === "numbers" ? numbers : undefined;
    },
  },
});

const reached = new Set<string>();

property(
  "a command that keeps its numbers succeeds, one that drops them fails, and a failure changes nothing",
  fc.property(fc.array(script, { minLength: 1, maxLength: 12 }), async (scripts) => {
    await using cluster = await TestCluster.start({ machines: { books }, nodes: 1, seed: 1 });
    const node = cluster.node(1);
    // The calls share a round, so a rollback must not disturb its neighbours.
    const settled = await Promise.allSettled(scripts.map((each) => node.machines.books.run(each)));
    const next = { invoices: FIRST, receipts: FIRST };
    const rows = { documents: [] as bigint[][], audit: [] as bigint[][] };
    for (const [index, { steps: all, result }] of scripts.entries()) {
      const end = all.findIndex(({ type }) => type === "return");
      const steps = end < 0 ? all : all.slice(0, end);
      const lastAt = (wanted: string) => steps.findLastIndex(({ type }) => type === wanted);
      const isKept = result !== "nothing" || lastAt("take") <= lastAt("write");
      const isUnwritten = lastAt("take") >= 0 && lastAt("write") < 0;
      const isCaught = lastAt("write") < lastAt("take") && lastAt("take") < lastAt("catch");
      const outcome = settled[index];
      if (result === "refusal") {
        expect(outcome).toMatchObject({ reason: { code: "TSO_COMMAND_REFUSED" } });
      } else if (isKept && lastAt("catch") < 0) {
        reached.add(isUnwritten ? "returned" : "stored");
        expect(outcome?.status).toBe("fulfilled");
      } else if ((isUnwritten && !isKept) || (isCaught && lastAt("take") >= 0)) {
        reached.add(isUnwritten ? "dropped" : "caught after a write");
        expect(outcome).toMatchObject({ reason: { code: "TSO_COMMAND_FAILED" } });
      }
      if (outcome?.status !== "fulfilled") continue;
      const numbers: bigint[] = [];
      for (const each of steps) {
        if (each.type === "take") numbers.push(next[each.key]++);
        if (each.type === "write") rows[each.table].push([...numbers]);
      }
      if (result === "numbers") expect(outcome.value).toEqual(numbers);
    }
    const stored = await node.read(({ books }) => TABLES.map((name) => books[name].values()));
    expect(stored).toEqual([rows.documents, rows.audit]);
    for (const key of KEYS) expect((await node.oracle.peekSeq(key))?.next ?? FIRST).toBe(next[key]);
  }),
  { runs: 150, afterRuns: () => expect(reached.size).toBe(4) },
);

test("a command that returns early after its check of a table gives its number back", async () => {
  const shop = defineMachine({
    state: { orders: table<string, bigint>() },
    commands: {
      issue({ orders }, order: string, tx) {
        const number = tx.nextNumber("invoices", { first: 7n });
        if (orders.has(order)) return orders.get(order);
        orders.set(order, number);
        return number;
      },
    },
  });
  await using cluster = await TestCluster.start({ machines: { shop }, nodes: 1 });
  const { issue } = cluster.node(1).machines.shop;
  expect(await issue("a")).toBe(7n);
  const detail = expect.stringMatching(/ 8 .*"invoices".*tx\.refuse/);
  await expect(issue("a")).rejects.toMatchObject({ code: "TSO_COMMAND_FAILED", detail });
  expect(await issue("b")).toBe(8n);
});

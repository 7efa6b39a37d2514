import { TestCluster } from "tsoracle/testing";
import { expect, test } from "vitest";
import { ledger } from "../../examples/invoicing/service.ts";
import { readFile } from "../support/manual.ts";
import { nodeOutput } from "../support/processes/examples.ts";
import { isNightly } from "../support/seeds.ts";
import { isMissing } from "../support/tools.ts";

test("the service has at most 90 lines", () => {
  expect(readFile("examples/invoicing/service.ts").split("\n").length).toBeLessThanOrEqual(90);
});

test("a new series begins at midnight in Berlin", async () => {
  const startDate = new Date("2030-12-31T22:30Z");
  await using cluster = await TestCluster.start({ machines: { ledger }, nodes: 1, startDate });
  const issue = (order: string) =>
    cluster.node(1).machines.ledger.issue({ tenant: "a", order, customer: "ada", cents: 1 });
  expect(await issue("late")).toMatchObject({ year: 2030, number: 1 });
  await cluster.skip(60 * 60 * 1000);
  expect(await issue("early")).toMatchObject({ year: 2031, number: 1 });
});

test("an order has one invoice, with or without a claim", async () => {
  await using cluster = await TestCluster.start({ machines: { ledger }, nodes: 1 });
  const { issue, pay, purge } = cluster.node(1).machines.ledger;
  const ref = { tenant: "a", order: "o1" };
  const order = { ...ref, customer: "ada", cents: 1 };
  const invoice = await issue(order, { claim: "first" });
  for (const options of [{}, { claim: "second" }]) {
    await expect(issue(order, options)).rejects.toMatchObject({ refusal: { code: "issued" } });
  }
  await pay(ref);
  await purge(ref);
  expect(await issue(order, { claim: "first" })).toEqual(invoice);
  expect(await issue({ ...order, order: "o2" })).toMatchObject({ number: 2 });
});

test.skipIf(isMissing("postgres"))(
  "the copy satisfies foreign keys and unique constraints",
  async () => {
    const output = await nodeOutput("--import", "tsx", "test/examples/invoicing-constraints.ts");
    expect(output).toBe("feed\nscan\n");
  },
);

test.skipIf(isMissing("postgres")).each(isNightly ? ["1", "2"] : ["1"])(
  "PostgreSQL equals the ledger although leaders and consumers are killed, with seed %s",
  async (seed) => {
    const output = await nodeOutput("--import", "tsx", "test/examples/invoicing-kills.ts", seed);
    expect(new Set(output.trim().split("\n"))).toEqual(new Set(["leader", "consumer", "restore"]));
  },
);

test.skipIf(isMissing("postgres")).each(isNightly ? ["100000"] : ["10000"])(
  "a revert brings back %s deleted invoices, keeps later sales, and reaches the copy",
  { timeout: 600_000 },
  async (rows) => {
    const output = await nodeOutput("--import", "tsx", "test/examples/invoicing-revert.ts", rows);
    expect(output).toMatch(/^reverted in \d+ ms/);
  },
);

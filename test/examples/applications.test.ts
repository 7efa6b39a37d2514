/** The examples of `tsoracle/app`, each on three processes whose leader is killed. */
import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

const linesOf = async (name: string): Promise<string[]> =>
  (await exampleOutput(name)).trimEnd().split("\n");

test("invoice-ledger: a failover leaves no gap, and a deploy changes no invoice", async () => {
  expect(await linesOf("invoice-ledger")).toEqual([
    "100 invoices are issued, through all three nodes",
    "an order is refused: 422 the amount must be positive",
    expect.stringMatching(/^node [123] is the leader, and is killed /),
    expect.stringMatching(/^node [123] is restarted/),
    ...[1, 2, 3].map((id) => `node ${id} runs release 2, which rounds the tax differently`),
    "999 cents plus tax is now 1189, and still 1188 for March",
    ...[1, 2, 3].map(
      (id) =>
        `node ${id}: 204 invoices for 204 orders, 0 out of sequence, 0 different from a response`,
    ),
  ]);
});

test("job-queue: no job is lost or run twice", async () => {
  expect(await linesOf("job-queue")).toEqual([
    "4 workers wait for jobs, and 100 jobs are added twice each",
    expect.stringMatching(/^node [123] is the leader, and is killed /),
    ...[1, 2, 3].map((id) => `node ${id}: 100 jobs, all finished`),
    "the workers made 100 runs of 100 jobs, 0 out of sequence",
  ]);
});

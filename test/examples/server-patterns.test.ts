/** Runs the examples of the guides to leases and to embedding. */
import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";

test("lease-patterns: one replica runs the job, and the token rejects a replaced worker", async () => {
  expect((await exampleOutput("lease-patterns")).split("\n")).toEqual([
    "A sends the reminders",
    "B skips this run",
    "C skips this run",
    "old worker: accepted",
    "new worker: accepted",
    "old worker: rejected",
    "the renewal keeps or raises the bound: true",
    "",
  ]);
});

test("embedded-operations: the rules deny another prefix, and the health check responds", async () => {
  expect((await exampleOutput("embedded-operations")).split("\n")).toEqual([
    "invoices/2027: 1",
    "orders/2027: TSO_DENIED",
    "/livez: 200",
    "",
  ]);
});

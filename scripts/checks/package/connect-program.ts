/**
 * A sample job that calls `exposing-node.ts`, whose endpoints are its argument. It never closes its
 * client, so it must stay alive until it has printed "done", and then exit by itself.
 */
import assert from "node:assert/strict";
import { connect, OracleError } from "tsoracle/client";
import type { Ledger } from "../../../test/support/processes/programs/exposing-node.ts";

void main();

async function main(): Promise<void> {
  const endpoints = process.argv[2] ?? "";
  const { machines, queries } = connect<{ ledger: Ledger }>({ endpoints, deadlineMs: 60_000 });
  const orders = ["a", "é 🧾", "long ".repeat(40_000)];
  const numbers = await Promise.all(orders.map((order) => machines.ledger.issue(order)));
  const first = numbers[0] ?? 0;
  const rows = orders.map((order, index) => [first + index, order]);
  assert.deepEqual(await queries.ledger.list(first), rows);
  await assert.rejects(
    machines.ledger.issue("too long ".repeat(40_000)),
    (error) => error instanceof OracleError && error.code === "TSO_INVALID_ARGUMENT",
  );
  console.log("done");
}

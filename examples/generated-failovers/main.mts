/**
 * A shop keeps its rules while nodes fail and callers repeat their calls. See `README.md`.
 *
 *     npx tsx examples/generated-failovers/main.mts
 *     SEED=7 RUNS=200 npx tsx examples/generated-failovers/main.mts
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { checkFailovers, type FailoverCall } from "tsoracle/testing";
import type { shop } from "./machine.mts";

// Given a module, the check loads a copy of it for each start of a node.
const report = await checkFailovers<typeof shop>(new URL("./machine.mts", import.meta.url), {
  commands: {
    buy: ({ id }) => fc.record({ id: fc.constant(id), cents: fc.integer({ min: 0, max: 9 }) }),
    // While the list is empty, another command is drawn.
    refund: ({ id, calls }) =>
      fc.record({ id: fc.constant(id), number: fc.constantFrom(...listSold(calls)) }),
  },

  invariant({ orders }, calls) {
    const sold = listSold(calls);
    assert.equal(new Set(sold).size, sold.length, `two buyers have the same number: ${sold}`);
    assert.deepEqual(new Set(orders.keys()), new Set(sold), "the orders differ from those sold");

    for (const [number, { isRefunded }] of orders.entries()) {
      const { length } = calls.filter(
        (call) =>
          call.command === "refund" && call.status === "returned" && call.input.number === number,
      );
      assert.equal(length, isRefunded ? 1 : 0, `callers saw ${length} refunds of order ${number}`);
    }
  },

  seed: Number(process.env["SEED"] || 1),
  runs: Number(process.env["RUNS"] || 20),
});
console.log(report);

/** Returns the order numbers that buyers have received. */
function listSold(calls: readonly FailoverCall<typeof shop>[]): bigint[] {
  return calls.flatMap((call) =>
    call.command === "buy" && call.status === "returned" ? [call.result] : [],
  );
}

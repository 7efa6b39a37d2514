/**
 * `checkMachine` finds that a transfer creates money if both accounts are the same.
 *
 *     npx tsx examples/test-kit/find-a-bug.ts
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { defineMachine, table } from "tsoracle/app";
import { checkMachine } from "tsoracle/testing";

const bank = defineMachine({
  state: { balances: table<number, number>() },
  commands: {
    transfer({ balances }, { from, to }: { from: number; to: number }) {
      const debited = (balances.get(from) ?? 0) - 1;
      const credited = (balances.get(to) ?? 0) + 1;
      balances.set(from, debited);
      balances.set(to, credited);
    },
  },
});

await checkMachine(bank, {
  commands: { transfer: fc.record({ from: fc.nat(2), to: fc.nat(2) }) },
  invariant({ balances }) {
    const total = balances.values().reduce((sum, each) => sum + each, 0);
    assert.ok(total === 0, `the total is ${total}`);
  },
  seed: 1,
}).catch((error: Error) => console.log(error.message.split("\n")[0]));

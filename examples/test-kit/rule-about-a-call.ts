/**
 * An invariant checks each call: a seat is never taken before its hold has expired.
 *
 *     npx tsx examples/test-kit/rule-about-a-call.ts
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { defineMachine, table } from "tsoracle/app";
import { checkMachine } from "tsoracle/testing";

const seats = defineMachine({
  state: { expiries: table<number, number>() },
  commands: {
    hold({ expiries }, seat: number, tx) {
      if ((expiries.get(seat) ?? 0) > tx.now.getTime()) tx.refuse("the seat is taken");
      expiries.set(seat, tx.now.getTime() + 600_000);
    },
  },
});

await checkMachine(seats, {
  commands: { hold: fc.nat(2) },
  invariant(_tables, { command, input, status, now, before }) {
    if (command !== "hold" || status !== "returned") return;
    assert.ok((before.expiries.get(input) ?? 0) <= now.getTime(), "a live hold was taken");
  },
});

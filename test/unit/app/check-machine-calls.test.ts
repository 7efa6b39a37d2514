/** The second argument of an invariant, which describes the last call. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { command, defineMachine, table } from "../../../src/app/index.ts";
import { checkMachine } from "../../../src/testing/index.ts";

type Bug = "confirms late" | "takes a live hold";

/** Both commands overwrite the expiry, so the tables after a command show neither bug. */
function checkSeats(ttlMs: number, bug?: Bug) {
  const machine = defineMachine({
    state: { holds: table<number, Date>() },
    commands: {
      hold({ holds }, { seat }: { seat: number }, tx) {
        const isLive = (holds.get(seat) ?? tx.now) > tx.now;
        if (isLive && bug !== "takes a live hold") tx.refuse("taken");
        holds.set(seat, new Date(tx.now.getTime() + ttlMs));
      },
      confirm({ holds }, seat: number, tx) {
        const expiresAt = holds.get(seat) ?? tx.refuse("not held");
        if (expiresAt <= tx.now && bug !== "confirms late") tx.refuse("expired");
        holds.delete(seat);
        return tx.nextNumber("tickets");
      },
    },
  });
  return checkMachine(machine, {
    commands: { hold: fc.record({ seat: fc.nat(1) }), confirm: fc.nat(1) },
    invariant(_, { command, input, status, result, now, before }) {
      expectTypeOf(command).toEqualTypeOf<"hold" | "confirm">();
      if (command === "confirm") expectTypeOf(result).toEqualTypeOf<bigint | undefined>();
      if (status === "rejected") return;
      const wasLive = (seat: number) => (before.holds.get(seat) ?? now) > now;
      if (command === "hold") {
        assert.ok(!wasLive(input.seat), "takes a live hold");
      } else {
        expectTypeOf({ input, result }).toEqualTypeOf<{ input: number; result: bigint }>();
        assert.ok(wasLive(input), "confirms late");
      }
    },
    seed: 1,
    runs: 10,
  });
}

test.each([2_000, 600_000])("rules about an expiry after %i ms find their bugs", async (ttlMs) => {
  await checkSeats(ttlMs);
  for (const bug of ["confirms late", "takes a live hold"] as const) {
    await expect(checkSeats(ttlMs, bug)).rejects.toThrow(bug);
  }
});

test("every call has its own input, outcome, time and earlier tables", async () => {
  const machine = defineMachine({
    state: { rows: table<number, { digit: number }>().indexed({ byDigit: ["digit"] }) },
    commands: {
      add: command(z.string().length(1).transform(Number), ({ rows }, digit, tx) => {
        rows.set(rows.size, { digit });
        if (digit === 0) tx.refuse("zero");
        return { digit, at: tx.now };
      }),
    },
  });
  const outcomes = new Set<string>();
  const years = new Set<number>();
  await checkMachine(machine, {
    commands: { add: fc.constantFrom("0", "1", "too long") },
    invariant({ rows }, { input, status, result, now, before }) {
      expectTypeOf(input).toEqualTypeOf<string>();
      outcomes.add(`${input} ${status}`);
      years.add(now.getUTCFullYear());
      const isAdded = input === "1";
      expect(result).toEqual(isAdded ? { digit: 1, at: now } : undefined);
      expect(before.rows.size).toBe(rows.size - Number(isAdded));
      expect(before.rows.index("byDigit").keys()).toEqual(before.rows.keys());
    },
    seed: 1,
    runs: 5,
  });
  expect(outcomes).toEqual(new Set(["0 rejected", "1 returned", "too long rejected"]));
  expect(years.size).toBeGreaterThan(1);
});

test("a command that throws counts as rejected", async () => {
  const machine = defineMachine({ state: {}, commands: { divide: (_, by: bigint) => 1n / by } });
  const check = checkMachine(machine, {
    commands: { divide: fc.constant(0n) },
    invariant: (_, { status }) => assert.fail(status),
    strict: false,
    seed: 1,
  });
  await expect(check).rejects.toThrow("after command 1: rejected");
});

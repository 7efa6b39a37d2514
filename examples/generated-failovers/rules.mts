/** The inputs of the machine's commands, and what must hold. Replace both functions. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { machine } from "./machine.mts";
import type { Call, Inputs, Tables } from "./property/subject.mts";

type Machine = typeof machine;

/**
 * Returns a generator of inputs for each command. Draw names from a small range, so that calls act
 * on each other's rows, and include inputs that the machine refuses.
 * @param id an idempotency key that only one call and its repetitions have
 */
export function inputs(id: string): Inputs<Machine> {
  const request = fc.record({ id: fc.constant(id), lock: fc.constantFrom("a", "b", "c") });
  return { acquire: request, revoke: request };
}

/**
 * Compares the tables with what the callers were told, and fails by throwing or returning false.
 * @param calls every call so far, once, with its final answer. Calls overlap, so they can have taken
 * effect in another order.
 */
export function invariant({ locks }: Tables<Machine>, calls: readonly Call<Machine>[]): void {
  const returned = calls.filter((call) => call.status === "returned");
  const grants = returned.filter((call) => call.command === "acquire");
  const revocations = returned.filter((call) => call.command === "revoke");

  // Tokens are unique, and increase from one call to the next.
  for (const grant of grants) {
    for (const other of grants.filter((each) => each !== grant)) {
      const tokens = `${other.id} has token ${other.result}, and ${grant.id} has ${grant.result}`;
      assert.ok(grant.result !== other.result, `a token was granted twice: ${tokens}`);
      if (other.answeredAt < grant.startedAt) {
        assert.ok(grant.result > other.result, `a later token is lower: ${tokens}`);
      }
    }
  }

  // Each call that returned took effect once, and no other call took effect.
  const granted = grants.map(({ result }) => result);
  const accounted = [...locks.values(), ...revocations.map(({ result }) => result)];
  assert.deepEqual(
    accounted.sort(),
    granted.sort(),
    `callers were granted the tokens [${granted}], but [${accounted}] are held or revoked`,
  );
}

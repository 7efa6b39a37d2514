/**
 * `simulateMachine` has no witnesses, because it compares the copies of a machine after each entry.
 * It must still find every mistake for which a witness stops a real node.
 */
import { expect, test } from "vitest";
import { simulateMachine } from "../../../src/testing/cluster/machine-simulation.ts";
import { FAULTY_LEDGERS, OrderLedger } from "../../support/faulty-ledgers.ts";

const BLAME = /command Order-\d+ in slot \d+.*; this is a bug in your state machine.* Look for /;

function findFailure(create: () => OrderLedger): Promise<string> {
  return simulateMachine({
    seed: 1,
    events: 1_000,
    create,
    command: (random) => Buffer.from(`Order-${random.below(30)}`),
    state: ({ numbers }) => JSON.stringify([...numbers]),
    numbers: {
      take: () => [{ key: "invoices", count: 1 }],
      list: ({ numbers }) => [...numbers.values()].map(BigInt),
    },
  }).then(
    () => "no failure",
    (error: Error) => error.message,
  );
}

test.each(Object.entries(FAULTY_LEDGERS))(
  "a ledger that %s is blamed, in the same way at each replay",
  async (name, prepare) => {
    const failure = await findFailure(prepare());
    expect(failure).toMatch(/shared|reused/.test(name) ? /create must return a new/ : BLAME);
    expect(await findFailure(prepare())).toBe(failure);
  },
);

test("a ledger that reads the clock in check is blamed", async () => {
  const closesAt = Date.now() + 86_400_000;
  const create = () => new OrderLedger({ refuses: () => Date.now() > closesAt });
  expect(await findFailure(create)).toMatch(BLAME);
});

test("a correct ledger passes", async () => {
  expect(await findFailure(() => new OrderLedger())).toBe("no failure");
});

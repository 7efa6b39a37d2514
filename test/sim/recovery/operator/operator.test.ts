/**
 * Runs the manual's procedures for `serve paxos`, `import` and `recover` on simulated machines. Each
 * case has a slip, such as a skipped stop or a wrong machine, and callers request numbers after every
 * step. The model does not cover the parsing of options, TLS, DNS or the checks of `tsoracle admin`.
 *
 * Some slips look exactly like correct procedures to a node, so `outcomes.txt` records whether a
 * number repeats or production stops. `verify` checks a sample, and `nightly` all cases.
 */
import { describe, expect, test } from "vitest";
import { isNightly } from "../../../support/seeds.ts";
import { SEQUENCES, SINGLE_SLIPS } from "./cases.ts";
import { readOutcomes, writeOutcomes } from "./outcomes.ts";
import { PROCEDURES, type Procedure } from "./procedures.ts";
import { Trial } from "./trial.ts";

const SAMPLE_EVERY = 60;
const isUpdate = process.env["UPDATE"] === "1";
const NAMES = [...SEQUENCES, ...SINGLE_SLIPS].map(({ name }) => name);

describe("a procedure without a slip succeeds", () => {
  for (const procedure of PROCEDURES) {
    test(procedure.name, async () => {
      expect(await findOutcome(procedure)).toBe("ok");
    });
  }
});

describe("a slip has its stored outcome (UPDATE=1 rewrites them)", () => {
  const slips = SINGLE_SLIPS.filter((_, at) => isNightly || isUpdate || at % SAMPLE_EVERY === 0);
  for (const procedure of [...SEQUENCES, ...slips]) {
    const { name } = procedure;
    test(name, async () => {
      const found = await findOutcome(procedure);
      if (isUpdate) writeOutcomes(NAMES, readOutcomes().set(name, found));
      expect(found).toEqual(readOutcomes().get(name));
    });
  }

  test("the table has exactly one row for each case", () => {
    expect([...readOutcomes().keys()]).toEqual(NAMES);
  });
});

function findOutcome(procedure: Procedure) {
  const trial = new Trial(procedure);
  return trial.run().finally(() => trial.machines.end());
}

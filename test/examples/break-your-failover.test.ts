/** The example's property passes its ledger, and finds bugs that are written into it. */
import { transformSync } from "rolldown/utils";
import { expect, test } from "vitest";
import { readFile } from "../support/manual.ts";
import { nodeOutput } from "../support/processes/examples.ts";

const FILE = "examples/break-your-failover.ts";

/** The example's defaults apply, whatever `SEED` and `RUNS` this suite has. */
function runEdited(find: string, replace: string): Promise<string> {
  const source = readFile(FILE).replace("process.env", "{}");
  expect(source).toContain(find);
  const { code } = transformSync(FILE, source.replace(find, replace));
  // The error's message would quote the whole program.
  return nodeOutput("--input-type=module", "--eval", code).catch((error) => error.stderr);
}

test("the ledger passes, with failures and snapshots", async () => {
  expect(await runEdited('RUNS = "20"', 'RUNS = "3"')).toMatch(
    /^3 cases passed, with .* [1-9]\d* snapshots\n$/,
  );
});

test.each([
  ["a snapshot that reads the live map", "Array.from(view,", "Array.from(this.invoices,"],
  ["a retry that takes another number", "this.invoices.has(id)", "false"],
])("%s is found", async (_, find, replace) => {
  expect(await runEdited(find, replace)).toMatch(
    /Property failed after.*(AssertionError|a bug in your state machine)/s,
  );
});

test.each([
  ["draws a random number", "cents <= 0", "Math.random() < 0.5"],
  ["reads the clock", "cents <= 0", "process.hrtime.bigint() % 7n < 3n"],
  ["is reused", "() => new Ledger();", "((ledger) => () => ledger)(new Ledger());"],
])("a ledger that %s is blamed", async (_, find, replace) => {
  // These bugs are not seeded, so chance decides whether a verdict or a number differs first.
  expect(await runEdited(find, replace)).toMatch(
    /Property failed after.*a bug in your state machine.*machine (accepts|refuses|received other numbers for) entry \d+/s,
  );
});

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parseFailures } from "../../src/testing/failpoints/schedule.ts";
import { COMMAND, PAGE, withTable } from "../support/failpoint-table.ts";

const page = readFileSync(PAGE, "utf8");

test("the table in docs/failpoints.md is up to date", () => {
  expect(page, `the table is out of date: run \`${COMMAND}\``).toBe(withTable(page));
});

test("every schedule in docs/failpoints.md can be parsed", () => {
  const shown = page.match(/[a-z]+\/[a-z-]+=[\w:.@%]+/g) ?? [];
  expect(shown.length).toBeGreaterThan(5);
  for (const failure of shown) expect(parseFailures(failure), failure).toHaveLength(1);
});

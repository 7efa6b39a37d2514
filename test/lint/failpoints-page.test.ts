import { expect, test } from "vitest";
import { FAILPOINT_SITES } from "../../src/lib/base/failpoint-sites.ts";
import { parseFailures } from "../../src/testing/failpoints/schedule.ts";
import { COMMAND, COMMON_ACTIONS, withTable } from "../support/failpoint-table.ts";
import { readFile } from "../support/manual.ts";
import { readSource, sourceFiles } from "./modules.ts";

const SITES = Object.keys(FAILPOINT_SITES);
const page = readFile("docs/reference/failpoints.md");

test("the table has all failpoints of the code, and no others", () => {
  const src = new URL("../../src/", import.meta.url);
  const files = sourceFiles(src).filter((file) => !/^(testing\/|lib\/base\/failpoint)/.test(file));
  const named = files.flatMap((file) =>
    [...readSource(src, file).matchAll(/"([a-z-]+\/[a-z-]+)"/g)].map(([, name]) => name),
  );
  const found = SITES.filter((site) => named.includes(site));
  expect(found).toEqual(SITES);
  // The compiler refuses names that are not in the table; this catches calls that bypass it.
  const calls = files.flatMap((file) =>
    [...readSource(src, file).matchAll(/\b(?:failpoint|isDropped)\("([^"]+)"\)/g)].map(
      ([, name]) => name ?? "",
    ),
  );
  expect(calls.length).toBeGreaterThan(30);
  expect(calls.filter((name) => !(name in FAILPOINT_SITES))).toEqual([]);
});

test("every failpoint supports the actions that the table omits", () => {
  for (const [site, { actions }] of Object.entries(FAILPOINT_SITES)) {
    expect(actions, site).toEqual(expect.arrayContaining([...COMMON_ACTIONS]));
  }
});

test("the table in docs/reference/failpoints.md is up to date", () => {
  expect(page, `the table is out of date: run \`${COMMAND}\``).toBe(withTable(page));
});

test("every schedule in the failpoint guide and reference can be parsed", () => {
  const guide = readFile("docs/guides/testing.md");
  const shown = `${guide}\n${page}`.match(/[a-z]+\/[a-z-]+=[\w:.@%]+/g) ?? [];
  expect(shown.length).toBeGreaterThan(5);
  for (const failure of shown) expect(parseFailures(failure), failure).toHaveLength(1);
});

/** Options that appear more than once. */
import { expect, test } from "vitest";
import { runInProcess } from "../../support/in-process.ts";

/** Returns the warnings of a command line, which `--help` keeps from running. */
async function listWarnings(line: string): Promise<string[]> {
  const { code, stderr } = await runInProcess([...line.split(" "), "--help"]);
  expect(code, stderr).toBe(0);
  return stderr.split("\n").filter(Boolean);
}

test.each([
  ["seq next a -n 1 --count 2 -n 3", "--count"],
  ["tables changes --since a --since b", "--since"],
  ["cluster --ports 1,2,3 --ports 1,2,4", "--ports"],
  ["serve postgres --postgres-url secret --postgres-url secret2", "--postgres-url"],
])("%s warns once, without the values", async (line, flag) => {
  const [warning, ...others] = await listWarnings(line);
  expect(warning).toMatch(new RegExp(`^warning: ${flag} .*last`));
  expect(warning).not.toContain("secret");
  expect(others).toEqual([]);
});

test.each([
  "seq next a -n 2 -n 2 --json --json",
  "call a b --endpoints a:1 --endpoints b:1 --requires x --requires y",
  "tables changes --command a --command b --user a --user b --table a --table b --key a --key b",
])("%s loses nothing, and does not warn", async (line) => {
  expect(await listWarnings(line)).toEqual([]);
});

/** `OracleServer.attach` can consume numbers, and every text that offers it says so. */
import { expect, test } from "vitest";
import { findSamples, PAGES, readFile } from "../support/manual.ts";
import { sourceFiles } from "./modules.ts";

const WARNING = "`attach` can consume sequence values that no client receives";
const OFFER = /`(\w+\.)?attach[`(]|\.attach\(|\battach(es|ed|ing)?\b[^.|]*\bgrpc(-js)? server/i;

const examples = sourceFiles(new URL("../../examples/", import.meta.url)).map(
  (file) => `examples/${file}`,
);
/** The changelog and the internals describe `attach`, but do not offer it to users. */
const pages = PAGES.filter((page) => !/^(CHANGELOG\.md|docs\/internals\/)/.test(page));
const unwrap = (text: string): string => text.replace(/\s*\n\s*(\* |\/\/ )?/g, " ");

test("every page and example that offers attach has its warning", () => {
  const offering = [...pages, ...examples].filter((path) => OFFER.test(unwrap(readFile(path))));
  expect(offering).toEqual(
    expect.arrayContaining(["docs/guides/embedding.md", "examples/embedded-server.ts"]),
  );
  const silent = offering.filter((path) => !unwrap(readFile(path)).includes(WARNING));
  expect(silent, `add "${WARNING}"`).toEqual([]);
});

test.each(["attach(server", "readonly listen?"])("the TSDoc of `%s` has the warning", (member) => {
  const source = readFile("src/server/server.ts");
  const end = source.indexOf(`*/\n  ${member}`);
  expect(end).toBeGreaterThan(0);
  expect(unwrap(source.slice(source.lastIndexOf("/**", end), end))).toContain(WARNING);
});

test("no example or sample that calls attach allocates a number without a claim", () => {
  const samples = PAGES.flatMap((page) => findSamples(readFile(page)).map(({ source }) => source));
  const calls = [...examples.map(readFile), ...samples]
    .filter((source) => source.includes(".attach("))
    .flatMap((source) => source.match(/\bgetSeq[^;]*/g) ?? []);
  expect(calls).not.toEqual([]);
  expect(calls.filter((call) => !/\bclaim\b/.test(call))).toEqual([]);
});

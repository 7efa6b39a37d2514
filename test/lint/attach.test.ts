/** `OracleServer.attach` can consume numbers, unless the call has a claim. */
import { expect, test } from "vitest";
import { findSamples, PAGES, readFile } from "../support/manual.ts";
import { sourceFiles } from "./modules.ts";

const examples = sourceFiles(new URL("../../examples/", import.meta.url)).map(
  (file) => `examples/${file}`,
);

test("no example or sample that calls attach allocates a number without a claim", () => {
  const samples = PAGES.flatMap((page) => findSamples(readFile(page)).map(({ source }) => source));
  const calls = [...examples.map(readFile), ...samples]
    .filter((source) => source.includes(".attach("))
    .flatMap((source) => source.match(/\bgetSeq[^;]*/g) ?? []);
  expect(calls).not.toEqual([]);
  expect(calls.filter((call) => !/\bclaim\b/.test(call))).toEqual([]);
});

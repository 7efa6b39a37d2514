import { existsSync, readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { GROUPS, MUTANTS, selectMutants } from "../mutants/all.ts";
import { applyEdits } from "../mutants/mutant.ts";

const root = new URL("../../", import.meta.url);
const read = (file: string): string => readFileSync(new URL(file, root), "utf8");

describe("a mutant applies cleanly, names existing tests, and can be selected by its name", () => {
  test.each(MUTANTS)("$name", (mutant) => {
    const { name, edits, editsOnNodes = [], tests = [] } = mutant;
    expect(() => applyEdits([...edits, ...editsOnNodes], read)).not.toThrow();
    for (const { find, replace } of edits) expect(replace).not.toBe(find);
    for (const file of tests) expect(existsSync(new URL(file, root)), file).toBe(true);
    expect(selectMutants([name])).toEqual([mutant]);
  });
});

// The code under test may catch the ReferenceError, which would then look like the intended bug.
test("no mutant calls a function that its file no longer mentions", () => {
  const missing = MUTANTS.flatMap(({ edits }) => {
    const sources = [...applyEdits(edits, read).values()].join("\n");
    const called = edits.flatMap(({ replace }) => replace.match(/(?<![\w.#])\w+(?=\()/g) ?? []);
    const occursOnce = (name: string) => sources.indexOf(name) === sources.lastIndexOf(name);
    const isMethod = (name: string) => sources.includes(`.${name}(`);
    return called.filter((name) => !(name in globalThis) && !isMethod(name) && occursOnce(name));
  });
  expect(missing).toEqual([]);
});

test("the list includes every file of mutants", () => {
  const files = readdirSync(new URL("test/mutants/", root)).filter((file) =>
    /^export const \w+_MUTANTS/m.test(read(`test/mutants/${file}`)),
  );
  expect(new Set(Object.keys(GROUPS).map((group) => `${group}.ts`))).toEqual(new Set(files));
});

test.each([
  ["matches nothing", "c", "not 0 times"],
  ["matches twice", "a", "not 2 times"],
  ["breaks the syntax", "b", "no longer parses"],
])("an edit that %s is rejected", (_, find, message) => {
  const edit = { file: "sum.ts", find, replace: "" };
  expect(() => applyEdits([edit], () => "a + a + b;")).toThrow(message);
});

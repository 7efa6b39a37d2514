/** `docs/internals/protocol.md` promises that `git grep -Iw ID` finds a test for each rule. */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { readFile } from "../support/manual.ts";

const root = new URL("../../", import.meta.url);
const PAGES = ["docs/internals/protocol.md", "docs/internals/protocol-operation.md"];
/** Elsewhere an id may be something else: E2 and C3 are also bytes in hex. */
const FOLDERS = ["test/sim/", "test/mutants/", "test/unit/paxos/", "test/process/"];

test("each rule of the protocol is named by a scenario, a test or a mutant", () => {
  const rules = PAGES.flatMap((page) => idsOf(readFile(page)));
  expect(rules.length).toBeGreaterThan(80);
  expect(rules).toEqual([...new Set(rules)]);

  const tests = FOLDERS.flatMap(textsIn).join("\n");
  expect(rules.filter((id) => !isNamed(id, tests))).toEqual([]);
});

/** A rule is defined where a list item begins with its id in bold. */
function idsOf(page: string): readonly string[] {
  return [...page.matchAll(/^- \*\*([A-Z]\d+)\*\* /gm)].map(([, id = ""]) => id);
}

function isNamed(id: string, text: string): boolean {
  return new RegExp(`\\b${id}\\b`).test(text);
}

function textsIn(folder: string): readonly string[] {
  return readdirSync(new URL(folder, root), { recursive: true, encoding: "utf8" })
    .filter((name) => /\.(ts|txt)$/.test(name))
    .map((name) => readFile(`${folder}${name}`));
}

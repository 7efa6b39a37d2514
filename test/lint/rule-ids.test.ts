/** `docs/internals/protocol.md` promises that `grep -rw ID src test` finds a test for each rule. */
import { readdirSync } from "node:fs";
import { expect, test } from "vitest";
import { readFile } from "../support/manual.ts";

const root = new URL("../../", import.meta.url);
/** Elsewhere an id may be something else: E2 and C3 are also bytes in hex. */
const FOLDERS = ["test/sim/", "test/mutants/", "test/unit/paxos/", "test/process/"];

test("each rule of the protocol is named by a scenario, a test or a mutant", () => {
  const rules = idsOf(readFile("docs/internals/protocol.md"));
  expect(rules.length).toBeGreaterThan(60);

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

import { existsSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";

const root = new URL("../../", import.meta.url);
const guarantees = readSections("docs/reference/guarantees.md");
const evidence = readSections("docs/internals/guarantee-tests.md");

describe("docs/internals/guarantee-tests.md", () => {
  test("has a section for each guarantee of docs/reference/guarantees.md, and no other", () => {
    expect(guarantees.length).toBeGreaterThan(10);
    expect(evidence.map(([title]) => title)).toEqual(guarantees.map(([title]) => title));
  });

  test.each(evidence)("%s", (_, text) => {
    const [, tests = ""] = /^- \*\*Tests:\*\*(.*(?:\n {2}.*)*)/m.exec(text) ?? [];
    const files = [...tests.matchAll(/`([^`]+)`/g)].map(([, file = ""]) => file);
    expect(files.length, "the section lists its tests").toBeGreaterThan(0);
    for (const file of files) expect(existsSync(new URL(file, root)), file).toBe(true);
  });
});

/** Returns the third-level sections of a page. */
function readSections(path: string): readonly (readonly [title: string, text: string])[] {
  return readFileSync(new URL(path, root), "utf8")
    .split(/^### /m)
    .slice(1)
    .map((text) => [text.slice(0, text.indexOf("\n")), text]);
}

import { existsSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";

const root = new URL("../../", import.meta.url);
const guarantees = readPage("docs/reference/guarantees.md").match(/(?<=^### ).*/gm) ?? [];
const evidence = readFirstTable("docs/internals/guarantee-tests.md");

describe("docs/internals/guarantee-tests.md", () => {
  test("has a row for each guarantee of docs/reference/guarantees.md, and no other", () => {
    expect(guarantees.length).toBeGreaterThan(10);
    expect(evidence.map(([title]) => title)).toEqual(guarantees);
  });

  test.each(evidence)("%s", (_title, _reason, tests = "") => {
    const files = [...tests.matchAll(/`([^`]+)`/g)].map(([, file = ""]) => file);
    expect(files.length, "the row lists its tests").toBeGreaterThan(0);
    for (const file of files) expect(existsSync(new URL(file, root)), file).toBe(true);
  });
});

function readPage(path: string): string {
  return readFileSync(new URL(path, root), "utf8");
}

/** Returns the cells of each row below the header. */
function readFirstTable(path: string): string[][] {
  const [table = ""] = /^\|.*(?:\n\|.*)*/m.exec(readPage(path)) ?? [];
  const rows = table.split("\n").slice(2);
  return rows.map((row) => row.slice(2, -2).split(" | "));
}

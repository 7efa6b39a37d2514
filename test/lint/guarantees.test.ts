import { existsSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { selectMutants } from "../mutants/all.ts";
import { GUARANTEES } from "../mutants/guarantees.ts";
import { readFile } from "../support/manual.ts";
import { listTestsThatImport } from "../support/test-files.ts";

const root = new URL("../../", import.meta.url);
const reference = readFile("docs/reference/guarantees.md");
const guarantees = reference.match(/(?<=^### ).*/gm) ?? [];
const page = readFile("docs/internals/guarantee-tests.md");
const rows = (page.match(/^\| .*/gm) ?? []).slice(1).map((row) => row.slice(2, -2).split(" | "));
const propertyFiles = listTestsThatImport("property.ts");

const listFiles = (cell: string) => [...cell.matchAll(/`([^`]+)`/g)].map(([, file = ""]) => file);

test("the mutants use the headings of docs/reference/guarantees.md", () => {
  expect(Object.values(GUARANTEES)).toEqual(guarantees);
});

describe("docs/internals/guarantee-tests.md", () => {
  test("has a row for each guarantee of docs/reference/guarantees.md, and no other", () => {
    expect(guarantees.length).toBeGreaterThan(10);
    expect(rows.map(([title]) => title)).toEqual(guarantees);
  });

  test("selects a mutant in each example of --only", () => {
    const filters = page.match(/(?<=--only ")[^"]+/g) ?? [];
    expect(filters).not.toEqual([]);
    for (const filter of filters) expect(selectMutants([filter]), filter).not.toEqual([]);
  });

  test.each(rows)("%s", (_title, _reason, properties = "") => {
    expect(properties, "the row names a property, or says why it has none").toMatch(/^`|^None: ./);
    const files = listFiles(properties);
    if (!properties.startsWith("None")) {
      expect(propertyFiles).toEqual(expect.arrayContaining(files));
    }
    expect(files.length, "the row lists its tests").toBeGreaterThan(0);
    for (const file of files) expect(existsSync(new URL(file, root)), file).toBe(true);
  });
});

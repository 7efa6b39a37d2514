/** The manual describes the current release. */
import { expect, test } from "vitest";
import { PAGES, readFile } from "../support/manual.ts";

/** Seven or eight hexadecimal digits, with a letter and a number, that are not part of a cursor. */
const COMMIT_HASH = /(?<![\w-])(?=\d*[a-f])(?=[a-f]*\d)[\da-f]{7,8}(?![\w-])/;
const DEPRECATED_FORM = /`inputs`|\binputs: \{|\btable(<.*>)?\(\{|\bnode\.archive\b/;

test("only the changelog has commit hashes", () => {
  const readProse = (page: string) => readFile(page).replace(/```.*?```/gs, "");
  expect(PAGES.filter((page) => COMMIT_HASH.test(readProse(page)))).toEqual(["CHANGELOG.md"]);
});

test("no guide teaches a deprecated form", () => {
  const guides = PAGES.filter((page) => /^(README|docs\/(getting-started|guides)\/)/.test(page));
  expect(readFile("docs/reference/app.md")).toMatch(DEPRECATED_FORM);
  expect(guides.filter((page) => DEPRECATED_FORM.test(readFile(page)))).toEqual([]);
});

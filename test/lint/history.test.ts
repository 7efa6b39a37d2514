/** The manual describes the current release. */
import { expect, test } from "vitest";
import { PAGES, readFile } from "../support/manual.ts";

/** Seven or eight hexadecimal digits, with a letter and a number, that are not part of a cursor. */
const COMMIT_HASH = /(?<![\w-])(?=\d*[a-f])(?=[a-f]*\d)[\da-f]{7,8}(?![\w-])/;

test("only the changelog has commit hashes", () => {
  const readProse = (page: string) => readFile(page).replace(/```.*?```/gs, "");
  expect(PAGES.filter((page) => COMMIT_HASH.test(readProse(page)))).toEqual(["CHANGELOG.md"]);
});

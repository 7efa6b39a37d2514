import { expect, test } from "vitest";
import { ERROR_OUTCOMES } from "../../src/lib/base/errors.ts";
import { FINDING_CODES } from "../../src/server/findings/finding.ts";
import { readFile } from "../support/manual.ts";

const page = readFile("docs/reference/errors.md");
const SECTION = /^`(TSO_\w+)`\n(?:\nOutcome: `([\w-]+)`\.\n)?(.*)\n\*Action:\*(.*)$/s;
const sections = page.split(/^#+ /m).flatMap((text) => {
  const [, code, outcome = "not-applied", cause = "", advice = ""] = SECTION.exec(text) ?? [];
  return code === undefined ? [] : [{ code, outcome, cause, advice }];
});

test("docs/reference/errors.md has one section for each code, with its outcome, and no other", () => {
  const codes = sections.map(({ code }) => code);
  expect(codes, "a code appears twice").toEqual([...new Set(codes)]);
  expect(Object.fromEntries(sections.map(({ code, outcome }) => [code, outcome]))).toEqual(
    ERROR_OUTCOMES,
  );
});

test("every code in docs/reference/errors.md is parsed, and has a cause and advice", () => {
  expect(page.match(/^### /gm)).toHaveLength(sections.length);
  for (const { code, cause, advice } of sections) {
    expect([cause.trim(), advice.trim()], code).not.toContain("");
  }
});

test("docs/reference/status.md lists each code of a finding once", () => {
  const [, tables = ""] = readFile("docs/reference/status.md").split("## Codes");
  const firstCells = tables.match(/(?<=^\| )`[^|]+/gm)?.join() ?? "";
  expect(firstCells.match(/[a-z-]+/g)?.toSorted()).toEqual(FINDING_CODES);
});

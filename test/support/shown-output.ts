/** Compares the output that a procedure of the manual shows with that of a real run. */
import assert from "node:assert/strict";
import { readFile } from "./manual.ts";

/**
 * Checks that `output` has every line of the first `text` block that follows `after`, on a page of
 * `docs/operations`. Numbers and the width of white space may differ, and `...` stands for any text.
 */
export function expectShownOutput(page: string, after: string, output: string): void {
  const markdown = readFile(`docs/operations/${page}.md`);
  const start = markdown.indexOf(after);
  const [, block] = /```text\n(.*?)```/s.exec(markdown.slice(start)) ?? [];
  assert(start >= 0 && block, `${page} shows output after ${after}`);
  for (const line of block.trim().split("\n")) {
    const pattern = line.trim().split("...").map(toPattern).join(".*");
    assert.match(output, new RegExp(pattern), `${page} shows "${line.trim()}", unlike:\n${output}`);
  }
}

/** A noun after a number can be singular or plural. */
function toPattern(text: string): string {
  return text
    .replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")
    .replace(/\d+/g, "\\d+")
    .replace(/\b(sequence|lease)s\b/g, "$1s?")
    .replace(/ +/g, "\\s+");
}

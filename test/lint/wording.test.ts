/** Keeps the usual technical terms in the manual and in the comments and messages of the source. */
import { expect, test } from "vitest";
import { PAGES, readFile } from "../support/manual.ts";
import { sourceFiles } from "./modules.ts";

const USUAL_TERMS = {
  "octets?": "byte",
  "reigns?": "epoch or leadership",
  "for good": "permanently",
  "for ever": "forever",
  "under way": "in flight or in progress",
  "on record": "stored",
  "(go|goes|going|went) on": "continue or resume",
  "at once": "immediately, atomically or concurrently",
  "ask(s|ed)? again": "retry",
  "troubles?": "failure or error",
  "judge[sd]?": "check",
  "mend(s|ed)?": "fix",
  "(no|some)body": "the component that is meant",
  meanwhile: "concurrently",
};

/** "Octet" is the term of the HTTP/2 specification. */
const usesOctets = (path: string): boolean => /^src\/(http2|grpc)\//.test(path);

function findAvoidedWords(path: string, prose: string): string[] {
  const text = prose.replace(/`[^`\n]*`|"[\w-]+"/g, "").replace(/\s*\n\s*(\*|\/\/)?\s*/g, " ");
  return Object.entries(USUAL_TERMS).flatMap(([pattern, usual]) => {
    const [word] = new RegExp(`\\b${pattern}\\b`, "i").exec(text) ?? [];
    if (word === undefined || (usual === "byte" && usesOctets(path))) return [];
    return [`${path}: replace "${word}" with ${usual}`];
  });
}

test("the manual uses the usual terms", () => {
  const withoutCode = (page: string) => readFile(page).replace(/```.*?```/gs, "");
  expect(PAGES.flatMap((page) => findAvoidedWords(page, withoutCode(page)))).toEqual([]);
});

test("the comments in src use the usual terms", () => {
  const commentsOf = (path: string) => readFile(path).match(/\/\*\*.*?\*\/|\/\/ [^\n]*/gs) ?? [];
  const paths = sourceFiles(new URL("../../src/", import.meta.url)).map((file) => `src/${file}`);
  expect(paths.flatMap((path) => findAvoidedWords(path, commentsOf(path).join("\n")))).toEqual([]);
});

test("the messages in src use the usual terms", () => {
  const messagesOf = (path: string) =>
    (
      readFile(path)
        .replace(/\/\*\*.*?\*\/|\$\{.*?\}/gs, "")
        .match(/"[^"\n]*"|`[^`\n]*`/g) ?? []
    )
      .filter((text) => text.includes(" "))
      .map((text) => text.slice(1, -1));
  const paths = sourceFiles(new URL("../../src/", import.meta.url)).map((file) => `src/${file}`);
  expect(paths.flatMap((path) => findAvoidedWords(path, messagesOf(path).join(" | ")))).toEqual([]);
});

import { describe, expect, test } from "vitest";
import { readFile } from "../support/manual.ts";
import { findLoggedNames } from "./logged-names.ts";
import { readSource, sourceFiles } from "./modules.ts";

const SRC = new URL("../../src/", import.meta.url);
const CALLS_WITHOUT_A_NAME = [
  // This is a request to NATS.
  "backends/logs/jetstream/snapshots.ts: this.#connection.streams.info",
  // This wraps a logger, and passes on the events of other calls.
  "client/metrics.ts: logger[level]",
  // This also wraps a logger.
  "lib/platform/context.ts: logger[level]",
];

const sources = sourceFiles(SRC).map((file) => ({ file, text: readSource(SRC, file) }));
const allText = sources.map(({ text }) => text).join("\n");
const occursTwice = (name: string) =>
  allText.indexOf(`"${name}"`) < allText.lastIndexOf(`"${name}"`);
const modules = sources.map(({ file, text }) => ({ file, ...findLoggedNames(text, occursTwice) }));

/** Returns the names in the first column of the tables. */
function readNames(markdown: string): string[] {
  const cells = markdown.match(/^\| `[^|]+/gm) ?? [];
  return cells.flatMap((cell) => cell.match(/[\w-]+/g) ?? []);
}

const sortDistinct = (names: readonly string[]): string[] => [...new Set(names)].sort();

describe("docs/reference/events.md", () => {
  const page = readFile("docs/reference/events.md");
  const sections = page.split(/^## (?:Informational events|Process warnings)$/m);
  const [problems = [], informational = [], codes = []] = sections.map(readNames);

  test("has one row for each log event, and no other", () => {
    const logged = modules.flatMap((module) => module.events);
    // A line can also be written without a logger, as `log-lines-dropped` is.
    const literals = allText.match(/(?<=\sevent: ")[\w-]+(?=")/g) ?? [];
    expect([...problems, ...informational].sort()).toEqual(sortDistinct([...logged, ...literals]));
  });

  test("does not call a warning or an error informational", () => {
    const logged = modules.flatMap((module) => module.problems);
    expect(informational.filter((event) => logged.includes(event))).toEqual([]);
  });

  test("has one row for each code of a process warning, and no other", () => {
    expect(codes.toSorted()).toEqual(sortDistinct(modules.flatMap((module) => module.codes)));
  });
});

test("every log call and process warning has a name that can be determined", () => {
  const calls = modules.flatMap(({ file, unknown }) => unknown.map((call) => `${file}: ${call}`));
  const advice = "use a literal, or a parameter whose type is a union of literals in the same file";
  expect(calls, advice).toEqual(CALLS_WITHOUT_A_NAME);
});

test.each([
  'logger.warn({ peer }, "no event");',
  '(event: string) => logger.error({ event }, "any string");',
  '(event: Imported) => logger[level]({ event }, "a type from another file");',
  'let event = "a"; output?.warn({ event }, "a variable");',
  'const event = "a"; ({ event }) => logger.warn({ event }, "a hidden constant");',
  'logger.warn({ event: isA ? "a" : pick() }, "one unknown branch");',
  'process.emitWarning("no code");',
])("the name in %s cannot be determined", (source) => {
  expect(findLoggedNames(source, () => true).unknown).toHaveLength(1);
});

/** Finds the names that the user pages and the examples show as parts of the package. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { PAGES, ROOT, readFile } from "../../../test/support/manual.ts";

/** These describe the project or its past, and not how to use today's package. */
const OTHER_PAGES = /^(CHANGELOG|CONTRIBUTING)\.md$|^docs\/internals\/|\/upgrade-notes\.md$/;

const IMPORTED = /\{([^{}]*)\}\s*from "tsoracle[\w/]*"/g;
const CODE_SPAN = /`(\w+)[`(.]/g;

/** A name is shown if a sample or an example imports it, or if a code span begins with it. */
export function listShownNames(): ReadonlySet<string> {
  const examples = readdirSync(join(ROOT, "examples"), { recursive: true, encoding: "utf8" })
    .filter((path) => /\.m?[jt]s$/.test(path))
    .map((path) => join("examples", path));
  const pages = PAGES.filter((page) => !OTHER_PAGES.test(page));
  const texts = [...pages, ...examples].map(readFile);
  const matches = texts.flatMap((text) => [
    ...text.matchAll(IMPORTED),
    ...text.matchAll(CODE_SPAN),
  ]);
  return new Set(matches.flatMap(([, names = ""]) => names.split(/\W+/)));
}

/** Builds the table of failpoints in `docs/reference/failpoints.md` from the one in the code. */
import { FAILPOINT_SITES } from "../../src/base/failpoint-sites.ts";

export const PAGE = new URL("../../docs/reference/failpoints.md", import.meta.url);
export const COMMAND = "npx tsx scripts/failpoint-table.ts";

const BEGIN = `<!-- written by \`${COMMAND}\` -->`;
const END = "<!-- end of what is written -->";

/** @returns the page with an up-to-date table. @throws Error where the page lacks its markers */
export function withTable(page: string): string {
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin)
    throw new Error(`${PAGE.pathname} must have the lines ${BEGIN} and ${END}`);
  const rows = Object.entries(FAILPOINT_SITES).map(
    ([name, { moment, actions }]) => `| \`${name}\` | ${moment} | ${actions.join(", ")} |\n`,
  );
  const table = `| site | the moment | what can happen |\n|---|---|---|\n${rows.join("")}`;
  return `${page.slice(0, begin)}${BEGIN}\n\n${table}\n${page.slice(end)}`;
}

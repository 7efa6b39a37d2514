/** Generates the last column of the table of guarantees. */
import { breaksGuarantee, GROUPS } from "../../../test/mutants/all.ts";

export const PAGE = new URL("../../../docs/internals/guarantee-tests.md", import.meta.url);

const ROWS = /(?<=^\| Guarantee .*\n\|-.*\n)\|.*(?:\n\|.*)*/m;

/** Returns the cells of each row below the header. */
export function readRows(page: string): string[][] {
  const [rows] = ROWS.exec(page) ?? [];
  if (rows === undefined) throw new Error(`${PAGE.pathname} has no table of guarantees`);
  return rows.split("\n").map((row) => row.slice(2, -2).split(" | "));
}

export function fillMutantsColumn(page: string): string {
  const rows = readRows(page).map(
    ([title = "", reason, properties, tests]) =>
      `| ${title} | ${reason} | ${properties} | ${tests} | ${countMutants(title)} |`,
  );
  return page.replace(ROWS, () => rows.join("\n"));
}

function countMutants(title: string): string {
  const counts = Object.entries(GROUPS).flatMap(([group, mutants]) => {
    const { length } = mutants.filter((mutant) => breaksGuarantee(mutant, title));
    return length === 0 ? [] : [`\`${group}\` (${length})`];
  });
  return counts.join(", ") || "None";
}

/**
 * Writes the table of failpoints into `docs/reference/failpoints.md`. Run it after a change in
 * `src/lib/base/failpoint-sites.ts`.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { PAGE, withTable } from "../../test/support/failpoint-table.ts";

writeFileSync(PAGE, withTable(readFileSync(PAGE, "utf8")));

/** Updates `docs/internals/guarantee-tests.md` from the mutants. `npm run generate` runs this. */
import { readFileSync, writeFileSync } from "node:fs";
import { fillMutantsColumn, PAGE } from "./mutant-counts/page.ts";

writeFileSync(PAGE, fillMutantsColumn(readFileSync(PAGE, "utf8")));

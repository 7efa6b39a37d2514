/**
 * Rewrites `public-names.txt` with today's names. The exports are read from `dist/`, so build first.
 *
 *     npx tsx scripts/generators/public-names.ts
 */
import { writeFileSync } from "node:fs";
import { listPublicNames, NAMES_FILE } from "../checks/package/public-names.ts";

writeFileSync(NAMES_FILE, `${(await listPublicNames()).join("\n")}\n`);

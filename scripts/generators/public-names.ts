/**
 * Adds the new public names to `public-names.txt`, and prints them. It never removes a name, because
 * a released name is permanent. The exports are read from `dist/`, so build first.
 *
 *     npx tsx scripts/generators/public-names.ts
 */
import { writeFileSync } from "node:fs";
import { listPublicNames, NAMES_FILE, readRecordedNames } from "../checks/package/public-names.ts";

const names = readRecordedNames();
const added = (await listPublicNames()).filter((name) => !names.includes(name));
for (const name of added) {
  const predecessor = names
    .filter((each) => each < name)
    .sort()
    .at(-1);
  names.splice(predecessor === undefined ? 0 : names.indexOf(predecessor) + 1, 0, name);
  console.log(`added ${name}`);
}
if (added.length === 0) console.log("public-names.txt is complete");
else writeFileSync(NAMES_FILE, `${names.join("\n")}\n`);

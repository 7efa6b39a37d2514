/**
 * Compares two exports of a table. It writes the rows that only the later one has to files of
 * corrections in a new folder TABLE, and prints the rows that were changed or deleted.
 *
 *     npx tsx examples/discarded-records/find-discarded.ts TABLE restored.jsonl latest.jsonl
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

/** The most rows that one correction can have. */
const ROWS_MAX = 100;

const [table, restoredPath, latestPath] = process.argv.slice(2);
if (table === undefined || restoredPath === undefined || latestPath === undefined) {
  throw new Error("pass the table's name, its restored export and its latest export");
}
const restored = readRows(restoredPath);
const latest = readRows(latestPath);
for (const [key, line] of restored) {
  if (latest.get(key) !== line) console.log(`${line} -> ${latest.get(key) ?? "deleted"}`);
}
const created = [...latest]
  .filter(([key]) => !restored.has(key))
  .map(([, line]) => `{"table":"${table}","create":true,${line.slice(1)}`);
mkdirSync(table, { mode: 0o770 });
for (let at = 0; at < created.length; at += ROWS_MAX) {
  writeFileSync(`${table}/${at}.jsonl`, created.slice(at, at + ROWS_MAX).join("\n"));
}

/** Returns the lines of an export, by the JSON of their keys. */
function readRows(path: string): Map<string, string> {
  const lines = readFileSync(path, "utf8").split("\n").filter(Boolean);
  return new Map(lines.map((line) => [JSON.stringify(JSON.parse(line).key), line]));
}

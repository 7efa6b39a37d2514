import { readFileSync } from "node:fs";

const guide = readFileSync(
  new URL("../../../docs/guides/postgres-log.md", import.meta.url),
  "utf8",
);

/** The SQL with which the guide creates the tables of a PostgreSQL log. */
export const LOG_SCHEMA: string = /^```sql\n([^`]+)```/m.exec(guide)?.[1] ?? "";

/** Returns the SQL that creates those tables in the named schema. */
export function formatLogSchema(schema: string): string {
  return `CREATE SCHEMA IF NOT EXISTS ${schema}; SET LOCAL search_path = ${schema}; ${LOG_SCHEMA}`;
}

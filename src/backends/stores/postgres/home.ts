/**
 * The home identifies the tables in one history of one database. It changes when a replica is
 * promoted, after a point-in-time recovery, and when a dump is restored. Any of these may have lost
 * commits, so a server may take over only in the home in which the state was last written.
 */
import { SERVER_PARTS, WITHHELD } from "../../pg/server.ts";
import { PostgresError } from "./failures.ts";
import { quote } from "./literals.ts";

export function isWithheld(error: unknown): error is PostgresError {
  return error instanceof PostgresError && WITHHELD.has(error.code);
}

/** Returns an SQL expression for the current home. Its value is null on a replica. */
export async function buildHomeSql(
  database: { query(text: string): Promise<unknown> },
  { head, items }: Record<"head" | "items", string>,
  onWithheld: (part: string, reason: string) => void,
): Promise<string> {
  await database.query("select 1"); // a refused connection must not look like a withheld function
  const parts: string[] = [];
  for (const [part, sql] of Object.entries(SERVER_PARTS)) {
    try {
      await database.query(`select ${onPrimary(sql)}`);
      parts.push(sql);
    } catch (error) {
      if (!isWithheld(error)) throw error;
      onWithheld(part, error.message);
      parts.push("''");
    }
  }
  // A database that was created from a template has the same table OIDs as the template.
  parts.push("(select oid from pg_database where datname = current_database())");
  for (const table of [head, items]) parts.push(`${quote(table)}::regclass::oid`);
  return onPrimary(`concat_ws('/', ${parts.join(", ")})`);
}

/** Describes how the home has changed, or returns `undefined` if a server may take over. */
export function describeMove(
  { home, currentHome }: { readonly home: string | undefined; readonly currentHome: string },
  losslessFailover: boolean,
): string | undefined {
  if (home === undefined) return undefined;
  const before = parseHome(home);
  const now = parseHome(currentHome);
  if (differs(before.cluster, now.cluster) || before.database !== now.database) {
    return "the state was copied from another database";
  }
  if (before.head !== now.head || before.items !== now.items) {
    return "the tables were recreated, as by restoring a dump";
  }
  if (!differs(before.timeline, now.timeline) || losslessFailover) return undefined;
  return `the timeline changed from ${before.timeline} to ${now.timeline}, as in a failover or a point-in-time recovery, and no leader has confirmed that nothing was lost`;
}

/** Whether only the items were replaced. The token in the head then says nothing about them. */
export function hasReplacedItems(home: string, currentHome: string): boolean {
  if (home === currentHome) return false;
  const before = parseHome(home);
  const now = parseHome(currentHome);
  return (
    !differs(before.cluster, now.cluster) && before.head === now.head && before.items !== now.items
  );
}

type Home = Record<"cluster" | "timeline" | "database" | "head" | "items", string>;

function parseHome(home: string): Home {
  const [cluster = "", timeline = "", database = "", head = "", items = ""] = home.split("/");
  return { cluster, timeline, database, head, items };
}

function onPrimary(sql: string): string {
  return `case when not pg_is_in_recovery() then ${sql} end`;
}

/** A part is empty if it was withheld from the role that read it, which says nothing about it. */
function differs(before: string, now: string): boolean {
  return before !== now && before !== "" && now !== "";
}

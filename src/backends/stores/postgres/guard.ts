/** Rejects statements on tables whose rows may be filtered, or that a subscription fills. */
import { quote } from "./literals.ts";

export const SUBSCRIBED =
  "it is a logical replica, because the oracle's tables are in a subscription. Use the publisher, or finish the migration and drop the subscription";

const FILTERED =
  "row-level security may hide rows of % from the role %. Disable it for that table, or give the role a policy with USING (true) and no restrictive policy";

/** Returns a condition under which the guard has nothing to examine. Unlike it, this can be prepared. */
export function buildUnguardedSql({ head, items }: Record<"head" | "items", string>): string {
  const tables = [head, items].map((table) => `${quote(table)}::regclass`);
  return `not (${tables.map((table) => `row_security_active(${table})`).join(" or ")}
    or exists (select from pg_subscription_rel where srrelid in (${tables.join()})))`;
}

/**
 * Returns a statement to append to another one, in the same message. Its error rolls both back. It
 * runs last, because the first one's locks then keep the policies from changing in between.
 * PL/pgSQL plans the query on the policies only if row-level security is active.
 */
export function buildGuardSql(
  { head, items }: Record<"head" | "items", string>,
  access: "read" | "write",
): string {
  // The values of `pg_policy.polcmd` for the commands that skip hidden rows without an error.
  const [onHead, onItems] = access === "read" ? ["{r}", "{r}"] : ["{r,w}", "{r,w,d}"];
  const body = `declare h regclass := ${quote(head)}; t regclass; begin
    foreach t in array array[h, ${quote(items)}] loop
      if exists (select from pg_subscription_rel where srrelid = t) then
        raise read_only_sql_transaction using message = ${quote(SUBSCRIBED)};
      end if;
      continue when not row_security_active(t);
      if exists (
        select from unnest((case t when h then '${onHead}' else '${onItems}' end)::text[]) c
        where (select bool_or(polpermissive and q) and bool_and(polpermissive or q is not false)
          from pg_policy, lateral (select pg_get_expr(polqual, t) = 'true' as q) e
          where polrelid = t and polcmd::text in (c, '*') and exists (
            select from unnest(polroles) r where r = 0 or pg_has_role(nullif(r, 0), 'usage'))
        ) is not true
      ) then raise ${quote(FILTERED)}, t, current_user; end if;
    end loop; end`;
  return `do ${quote(body)}`;
}

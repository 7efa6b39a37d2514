/** Decides whether a host that has accepted a connection may be used. */
import { SERVER_PARTS } from "../../pg/server.ts";
import type { StoreConnection } from "./connection.ts";
import { SUBSCRIBED } from "./guard.ts";
import { isWithheld } from "./home.ts";
import type { Host, Target } from "./target.ts";

type Role = "writable" | "read-only" | "replica" | "subscriber";

export interface HostFacts {
  readonly host: Host;
  readonly role: Role;
  /** The system identifier. Missing if it is withheld, or if there is only one host. */
  readonly cluster: string | undefined;
}

/** "stopped" means that nothing listens at the address. Any other failure is "unknown". */
export type Probed = Role | "stopped" | "unknown";

const ROLE = `select case when pg_is_in_recovery() then 'replica'
  when exists (select from pg_subscription_rel join pg_class c on c.oid = srrelid
    join pg_namespace n on n.oid = relnamespace
    where nspname = $1 and relname in ('head', 'items')) then 'subscriber'
  when current_setting('transaction_read_only')::boolean then 'read-only'
  else 'writable' end as value`;

/** @throws PostgresError */
export async function inspectHost(
  connection: StoreConnection,
  { hosts, connectTimeoutMs }: Target,
  schema: string,
): Promise<HostFacts> {
  const ask = async <T>(sql: string): Promise<T | undefined> =>
    (await connection.query<{ value: T }>(sql, [schema], connectTimeoutMs)).rows[0]?.value;
  const { host } = connection;
  const role = (await ask<Role>(ROLE)) ?? "replica";
  if (hosts.length === 1) return { host, role, cluster: undefined };
  const cluster = await ask<string>(`select ${SERVER_PARTS.cluster} as value`).catch(
    (error: unknown) => (isWithheld(error) ? undefined : Promise.reject(error)),
  );
  return { host, role, cluster };
}

/**
 * Returns the reason why a host must not be used, or `undefined` if it may be.
 * @param last The host that was used until now.
 */
export async function findObjection(
  { host, role, cluster }: HostFacts,
  last: HostFacts | undefined,
  { hosts, settings }: Target,
  probe: (host: Host) => Promise<Probed>,
): Promise<string | undefined> {
  if (role === "replica") return "it is a replica, not the primary";
  if (role === "subscriber") return SUBSCRIBED;
  if (role === "read-only") {
    if (settings.target_session_attrs === "read-write") {
      return "it is read-only, and target_session_attrs is read-write";
    }
    const others = await Promise.all(hosts.filter((other) => other !== host).map(probe));
    return others.every((other) => other === "replica" || other === "subscriber")
      ? undefined
      : "it is read-only, and another host in the URL may have a newer state";
  }
  if (last === undefined || last.host === host) return undefined;
  const isKnown = cluster !== undefined && last.cluster !== undefined;
  if (isKnown && cluster === last.cluster) return undefined; // a promoted replica
  // Without the identifiers, refusing to leave a silent host would rule out an ordinary failover.
  const previous = await probe(last.host);
  return previous === "writable" || (previous === "unknown" && isKnown)
    ? `it is not known to be the same cluster as ${last.host.endpoint}, which may still accept writes. Stop that host or make it read-only`
    : undefined;
}

/** Applies `checkLineBreak` to the etcd prefix and the PostgreSQL schema. */
import type { EtcdAccess } from "../../backends/stores/etcd/options.ts";
import type { PostgresAccess } from "../../backends/stores/postgres/options.ts";
import type { StoreAdministration } from "../../backends/stores/shared/administration.ts";
import { checkLineBreak, type Presence, type Warn } from "./line-breaks.ts";

export function checkPrefixName(access: EtcdAccess, warn?: Warn): Promise<void> {
  const find = async (prefix: string): Promise<Presence> => {
    const { openEtcd } = await import("../../backends/stores/etcd/administration.ts");
    return findState(openEtcd({ ...access, prefix }));
  };
  const name = access.prefix ?? "";
  return checkLineBreak({ what: "the etcd prefix", name, isPath: true, find, warn });
}

export function checkSchemaName(access: PostgresAccess, warn?: Warn): Promise<void> {
  const find = async (schema: string): Promise<Presence> => {
    const { openPostgres } = await import("../../backends/stores/postgres/administration.ts");
    return findState(openPostgres({ ...access, schema }));
  };
  return checkLineBreak({ what: "the PostgreSQL schema", name: access.schema ?? "", find, warn });
}

async function findState(store: StoreAdministration): Promise<Presence> {
  try {
    return await store.findState();
  } catch {
    // The role may lack the right to this name, and a server must be able to start during an outage.
    return "unknown";
  } finally {
    await store.close();
  }
}

/** Reads and writes the state in etcd or PostgreSQL, for commands that work without a server. */

import type {
  Holder,
  MergeOptions,
  StoreAdministration,
  StoreContents,
} from "../../backends/stores/shared/administration.ts";
import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import { unreachable } from "../../lib/base/invariant.ts";
import type { OracleChange, OracleTables } from "../../oracle/rules/state.ts";

export interface StoreLocation {
  readonly kind: "etcd" | "PostgreSQL";
  /** The part of the store that belongs to the oracle, as it appears in JSON reports. */
  readonly place: { readonly prefix: string } | { readonly schema: string };
  /** Names the store and the place in messages. */
  readonly name: string;
  /** Loads the store's client. */
  open(): Promise<StoreAdministration>;
}

export const HOW_TO_STOP = "Stop all servers that use it, including standbys: send SIGTERM to each";

/** Runs `work`, and closes the connections when it settles. */
export async function withStore<T>(
  location: StoreLocation,
  work: (store: StoreAdministration) => Promise<T>,
): Promise<T> {
  const store = await location.open();
  try {
    return await work(store);
  } finally {
    await store.close();
  }
}

/** Returns the reason why the contents are not a valid oracle state, or `undefined` if they are. */
export function findFault(
  { kind, place }: StoreLocation,
  { exists, faults }: StoreContents,
): string | undefined {
  if (faults.length > 0) return `the state is damaged: ${faults.join("; ")}`;
  const where = "prefix" in place ? `under ${place.prefix}` : `in the schema ${place.schema}`;
  return exists ? undefined : `${kind} has no oracle state ${where}`;
}

/**
 * Reads a point-in-time snapshot of the state. A server may keep running.
 * @throws ExitError if the state is damaged or missing
 */
export async function readStore(location: StoreLocation): Promise<StoreContents> {
  const contents = await withStore(location, (store) => store.read());
  const fault = findFault(location, contents);
  if (fault !== undefined) throw new ExitError(EXIT.failed, fault);
  return contents;
}

/**
 * Reads the final state of stopped servers, or the state that remains after a rollback.
 * @throws ExitError if a server is serving, because the values that it issues next would be missing
 */
export async function readStoppedStore(location: StoreLocation): Promise<StoreContents> {
  const contents = await readStore(location);
  const { holder } = contents;
  if (holder.type === "import") {
    throw new ExitError(
      EXIT.failed,
      `an import into ${location.name} is in progress or was interrupted: let it finish, or run it again`,
    );
  }
  if (holder.type === "server") {
    throw new ExitError(
      EXIT.failed,
      `the server at ${holder.endpoint} is serving from ${location.name}, so a copy would miss the values that it issues next. ${HOW_TO_STOP}`,
    );
  }
  return contents;
}

/** Returns a warning if the contents may lack values that were issued. */
export function describeLoss(
  { name }: StoreLocation,
  { holder }: StoreContents,
): string | undefined {
  if (holder.type !== "rollback") return undefined;
  return `${name} may have been rolled back, so its state may lack values that were issued: ${holder.reason}`;
}

/** Returns the changes that were made. See `StoreAdministration.merge`. */
export async function mergeIntoStore(
  store: StoreAdministration,
  imported: OracleTables,
  options: MergeOptions,
): Promise<readonly OracleChange[]> {
  return store.merge(imported, options).catch((error: unknown) => {
    if (error instanceof OracleError && error.code === "TSO_LOCKED") {
      throw new ExitError(EXIT.failed, `${messageOf(error)}. Nothing was changed`);
    }
    throw error;
  });
}

/** Returns the fields of a JSON report. */
export function summariseHolder(holder: Holder): { serving?: string; blocked?: string } {
  if (holder.type === "server") return { serving: holder.endpoint };
  return holder.type === "rollback" ? { blocked: holder.reason } : {};
}

export function describeHolder({ kind }: StoreLocation, holder: Holder): string {
  switch (holder.type) {
    case "none":
      return "no server";
    case "server":
      return holder.endpoint;
    case "import":
      return "no server: an import holds the lock";
    case "rollback":
      return `no server can serve: ${kind} ${kind === "etcd" ? "was" : "may have been"} rolled back`;
    default:
      return unreachable(holder);
  }
}

/** Reads and writes the state in etcd directly, for commands that work without a server. */

import { messageOf, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError } from "../../base/exit-codes.ts";
import type { OracleChange, OracleTables } from "../../oracle/rules/state.ts";
import { type ReadContents, withEtcd } from "../../stores/etcd/administration.ts";
import { ROLLBACK_MARKER } from "../../stores/etcd/keys.ts";
import type { EtcdAccess } from "../../stores/etcd/options.ts";

const HOW_TO_STOP =
  "Stop all servers that use it, including standbys: send SIGTERM to each `tsoracle serve etcd`";

export interface EtcdLocation extends EtcdAccess {
  readonly prefix: string;
}

/** Returns the reason why the contents are not a valid oracle state, or `undefined` if they are. */
export function findFault(
  { prefix }: EtcdLocation,
  { fence, faults }: Pick<ReadContents, "fence" | "faults">,
): string | undefined {
  if (faults.length > 0) return `the state is damaged:\n${faults.join("\n")}`;
  return fence === undefined ? `etcd has no oracle state under ${prefix}` : undefined;
}

/**
 * Reads a point-in-time snapshot of the state. A server may keep running.
 * @throws ExitError if the state is damaged or missing
 */
export async function readEtcd(location: EtcdLocation): Promise<ReadContents> {
  const contents = await withEtcd(location, (etcd) => etcd.read());
  const fault = findFault(location, contents);
  if (fault !== undefined) throw new ExitError(EXIT.failed, fault);
  return contents;
}

/**
 * Reads the final state of stopped servers.
 * @throws ExitError if a server is serving, because the values that it issues next would be missing
 */
export async function readStoppedEtcd(location: EtcdLocation): Promise<ReadContents> {
  const contents = await readEtcd(location);
  checkStopped(contents, location);
  return contents;
}

function checkStopped({ leader }: ReadContents, { prefix }: EtcdLocation): void {
  if (leader === undefined) return;
  const { endpoint, instance } = leader.value;
  if (instance.startsWith(ROLLBACK_MARKER)) return; // The state that remains after a rollback may be read.
  throw new ExitError(
    EXIT.failed,
    endpoint === ""
      ? `an import into ${prefix} is in progress or was interrupted: let it finish, or run it again`
      : `the server at ${endpoint} is serving from ${prefix}, so a copy would miss the values that it issues next. ${HOW_TO_STOP}`,
  );
}

/** Reads the state that an import would merge into. It may be empty or partially imported. */
export async function readEtcdTarget(location: EtcdLocation): Promise<OracleTables> {
  return (await withEtcd(location, (etcd) => etcd.read())).tables;
}

/** Returns the changes made to the state in etcd. See `importInto`. */
export async function importIntoEtcd(
  location: EtcdLocation,
  imported: OracleTables,
  file: string,
  restoredAtMs?: number,
): Promise<readonly OracleChange[]> {
  return withEtcd(location, (etcd) => etcd.merge(imported, file, restoredAtMs)).catch(
    (error: unknown) => {
      if (error instanceof OracleError && error.code === "TSO_LOCKED")
        throw new ExitError(EXIT.failed, `${messageOf(error)}. Nothing was changed`);
      throw error;
    },
  );
}

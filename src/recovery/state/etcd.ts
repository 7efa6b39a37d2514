/** The state of servers that keep it in etcd, for commands that work without a server. */

import { messageOf, OracleError } from "../../base/errors.ts";
import { EXIT, ExitError } from "../../base/exit-codes.ts";
import type { OracleChange, OracleTables } from "../../oracle/rules/state.ts";
import { type ReadContents, withEtcd } from "../../stores/etcd/administration.ts";
import { SET_BACK } from "../../stores/etcd/keys.ts";
import type { EtcdAccess } from "../../stores/etcd/options.ts";

const HOW_TO_STOP =
  "Stop all servers that use it, those that wait, too: end each `tsoracle serve etcd` with SIGTERM";

export interface EtcdPlace extends EtcdAccess {
  readonly prefix: string;
}

/** Why the contents are not the state of an oracle; `undefined` if they are. */
export function findFault(
  { prefix }: EtcdPlace,
  { fence, faults }: Pick<ReadContents, "fence" | "faults">,
): string | undefined {
  if (faults.length > 0) return `the state is damaged:\n${faults.join("\n")}`;
  return fence === undefined ? `there is no oracle in etcd below ${prefix}` : undefined;
}

/**
 * The state of one moment; a server may go on meanwhile.
 * @throws ExitError if it is damaged, or there is none
 */
export async function readEtcd(place: EtcdPlace): Promise<ReadContents> {
  const contents = await withEtcd(place, (etcd) => etcd.read());
  const fault = findFault(place, contents);
  if (fault !== undefined) throw new ExitError(EXIT.failed, fault);
  return contents;
}

/**
 * The state, complete.
 * @throws ExitError while a server serves: what it grants next would be missing
 */
export async function readStoppedEtcd(place: EtcdPlace): Promise<ReadContents> {
  const contents = await readEtcd(place);
  checkStopped(contents, place);
  return contents;
}

function checkStopped({ leader }: ReadContents, { prefix }: EtcdPlace): void {
  if (leader === undefined) return;
  const { endpoint, instance } = leader.value;
  if (instance.startsWith(SET_BACK)) return; // what is left of it may be read
  throw new ExitError(
    EXIT.failed,
    endpoint === ""
      ? `an import into ${prefix} is under way, or was cut off: repeat it first`
      : `the server at ${endpoint} serves from ${prefix}, and a copy would lack what it grants next. ${HOW_TO_STOP}`,
  );
}

/** The state that an import would merge into. It may be empty, or a part of an earlier import. */
export async function readEtcdTarget(place: EtcdPlace): Promise<OracleTables> {
  return (await withEtcd(place, (etcd) => etcd.read())).tables;
}

/** Returns the changes made to the state in etcd. See `importInto`. */
export async function importIntoEtcd(
  place: EtcdPlace,
  imported: OracleTables,
  file: string,
  restoredAtMs?: number,
): Promise<readonly OracleChange[]> {
  return withEtcd(place, (etcd) => etcd.merge(imported, file, restoredAtMs)).catch(
    (error: unknown) => {
      if (error instanceof OracleError && error.code === "TSO_LOCKED")
        throw new ExitError(EXIT.failed, `${messageOf(error)}. Nothing was changed`);
      throw error;
    },
  );
}

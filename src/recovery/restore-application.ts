/** Turns the backup of an application into the directory of a new cluster's only node. */
import { nodeDisk } from "../disk/node-disk.ts";
import { guardStorage } from "../disk/storage-error.ts";
import { OracleTables } from "../oracle/rules/state.ts";
import { ALONE } from "../paxos/node/member-addresses.ts";
import { buildDirectory, completeDirectory } from "../paxos/storage/offline/new-directory.ts";
import type { ApplicationState } from "./backup-file.ts";
import { firstNode, randomId } from "./first-node.ts";
import type { GrantedSince, Restored } from "./plan.ts";
import { raiseBackup } from "./raise-backup.ts";

/**
 * No node starts on the directory until it is complete, and an interrupted run can be repeated.
 * @param backup its `tables` are raised
 * @throws OracleError TSO_WRONG_FORMAT if the directory contains other data; TSO_LOCKED;
 * TSO_STORAGE. ExitError if a sequence cannot be raised as requested.
 */
export async function restoreApplication(
  directory: string,
  backup: { readonly tables: OracleTables; readonly application: ApplicationState },
  since: GrantedSince,
): Promise<Restored> {
  const { tables, application } = backup;
  const restored = raiseBackup(tables, new OracleTables(), since, Date.now());
  const node = { clusterId: randomId(), node: ALONE.id, address: ALONE.address };
  await guardStorage(directory, () => nodeDisk.makeDirectory(directory));
  const lock = await nodeDisk.lock(directory);
  try {
    await buildDirectory(nodeDisk, directory, {
      command: "restoreBackup, or tsoracle import",
      ...firstNode(node, tables, application),
    });
    await completeDirectory(nodeDisk, directory);
  } finally {
    await lock.release();
  }
  return restored;
}

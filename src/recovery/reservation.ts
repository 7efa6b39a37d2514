/**
 * Reserves the target of an import, a restore or a move before the source is read. A directory or a
 * store that `tsoracle init` has prepared would otherwise serve from 0 after the command has been
 * killed, has run out of memory, or has found its source damaged.
 */
import { OracleError } from "../lib/base/errors.ts";
import { EXIT, ExitError } from "../lib/base/exit-codes.ts";
import { createMarker, type Disk, listIfExists } from "../lib/disk/disk.ts";
import { INCOMPLETE, readIncompletion, removeIncomplete } from "../lib/disk/incomplete.ts";
import { isSegmentName } from "../lib/disk/recovery.ts";
import { guardStorage } from "../lib/disk/storage-error.ts";
import { readImportTarget } from "../oracle/drivers/file.ts";
import {
  inspectNodeDirectory,
  type NodeDirectoryKind,
} from "../paxos/storage/offline/unformed-directory.ts";
import { type StoreLocation, withStore } from "./state/store.ts";

export interface Target {
  readonly disk: Disk;
  readonly directory: string;
  /** Whether the command can also write to a single server's directory. */
  readonly acceptsSingleServer: boolean;
}

/**
 * Marks the directory as incomplete if it could start its sequences at 0. Writing the new state
 * removes the mark, and so does a refusal of the command's arguments. A directory that has
 * sequences is never marked: it changes atomically, and must still serve after a failure.
 * @param work receives what the directory was before, and must refuse a node that has data
 */
export async function withReservation<T>(
  { disk, directory, acceptsSingleServer }: Target,
  work: (kind: NodeDirectoryKind) => Promise<T>,
): Promise<T> {
  const names = await guardStorage(directory, () => listIfExists(disk, directory));
  let isMarkedHere = false;
  const mark = async (): Promise<void> => {
    await createMarker(disk, directory, INCOMPLETE);
    isMarkedHere = !names.includes(INCOMPLETE);
  };
  const kind = await inspectNodeDirectory(disk, directory, mark);
  if (kind === "other" && acceptsSingleServer && names.some(isSegmentName)) {
    const { sequenceCount } = await readImportTarget({ disk, directory });
    if (sequenceCount === 0) await guardStorage(directory, mark);
  }
  try {
    return await work(kind);
  } catch (error) {
    if (isMarkedHere && isRefusal(error)) await cancel(disk, directory);
    throw error;
  }
}

/** Like `withReservation`, for etcd and PostgreSQL. A store without a state refuses starts anyway. */
export async function withStoreReservation<T>(
  location: StoreLocation,
  work: () => Promise<T>,
): Promise<T> {
  const isBlockedHere = await withStore(location, async (store) => {
    const { exists, holder, tables, faults } = await store.read();
    const couldServe = exists && holder.type === "none" && faults.length === 0;
    return couldServe && tables.sequenceCount === 0 && store.block();
  });
  try {
    return await work();
  } catch (error) {
    if (isBlockedHere && isRefusal(error)) await withStore(location, (store) => store.unblock());
    throw error;
  }
}

function isRefusal(error: unknown): boolean {
  if (error instanceof ExitError) return error.exitCode === EXIT.usage;
  const codes = ["TSO_INVALID_OPTION", "TSO_INVALID_ARGUMENT", "TSO_LOCKED"];
  return error instanceof OracleError && codes.includes(error.code);
}

function cancel(disk: Disk, directory: string): Promise<void> {
  return guardStorage(directory, async () => {
    const { status } = await readIncompletion(disk, directory, await disk.list(directory));
    if (status === "reserved") await removeIncomplete(disk, directory);
  });
}

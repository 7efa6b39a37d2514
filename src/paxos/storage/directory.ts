/**
 * The data directory of a node: a file that names its storage engine, the log and the snapshots.
 * The engine's name is written first and never changes, so no other engine opens the directory, and
 * a directory in use is never taken for an empty one.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { encodeUtf8 } from "../../base/encoding/bytes.ts";
import { OracleError } from "../../base/errors.ts";
import { type Disk, isErrno, LOCK_NAME, listIfExists } from "../../disk/disk.ts";
import { adviseOnForeignFiles } from "../../disk/foreign-files.ts";
import type { StorageEngine } from "./log-storage.ts";

/** Version of the files in a data directory. */
export const STORAGE_FORMAT = 1;

export const ENGINE = "ENGINE";
/**
 * Names of that file while it is written. Each process uses one of its own, so that two that start
 * at once do not touch each other's file; older builds used `ENGINE.tmp`. A crash may leave one.
 */
const UNFINISHED = /^ENGINE\.([0-9a-f]{16}\.)?tmp$/;
/**
 * In a directory that another command makes, from its beginning until it has an engine: see
 * `new-directory.ts`.
 */
export const INCOMPLETE = "INCOMPLETE";
/** The engine's file while what the directory holds is replaced: see `replaced-directory.ts`. */
export const SEALED = "ENGINE.sealed";
export const MOVED = "ENGINE.moved";
const LINE = /^tsoracle log, engine ([a-z0-9-]{1,40}), format (\d{1,9})\n$/;

/** The database of RocksDB, in `LogDirectory.log`. */
export const DATABASE = "db";

export interface LogDirectory {
  /** The engine's own directory: the journal, or the RocksDB database. */
  readonly log: string;
  readonly snapshots: string;
}

export function partsOf(directory: string): LogDirectory {
  return { log: join(directory, "log"), snapshots: join(directory, "snapshots") };
}

/**
 * Creates a data directory for `engine`, or finds an existing one.
 * @throws OracleError TSO_WRONG_FORMAT if the directory belongs to another engine, has another
 * format, or holds other files.
 */
export async function prepareDirectory(
  disk: Disk,
  directory: string,
  engine: StorageEngine,
): Promise<LogDirectory> {
  await disk.makeDirectory(directory);
  const found = await findDirectory(disk, directory, engine);
  if (found !== undefined) return found;
  await writeEngine(disk, directory, engine);
  return partsOf(directory);
}

/** Names the engine, durably: a node can be started on the directory from then on. */
export async function writeEngine(
  disk: Disk,
  directory: string,
  engine: StorageEngine,
): Promise<void> {
  const unfinished = join(directory, `${ENGINE}.${randomBytes(8).toString("hex")}.tmp`);
  const file = await disk.create(unfinished);
  try {
    try {
      await file.write(encodeUtf8(`tsoracle log, engine ${engine}, format ${STORAGE_FORMAT}\n`), 0);
      await file.datasync();
    } finally {
      await file.close();
    }
    await disk.link(unfinished, join(directory, ENGINE)).catch((error: unknown) => {
      // Another process has created it just now: the lock that is taken next decides between them.
      if (!isErrno(error, "EEXIST")) throw error;
    });
  } finally {
    await disk.remove(unfinished).catch(() => undefined); // it does no harm
  }
  await disk.syncDirectory(directory);
}

/** Whether this is the data directory of a node. */
export async function isLogDirectory(disk: Disk, directory: string): Promise<boolean> {
  return (await listIfExists(disk, directory)).includes(ENGINE);
}

/**
 * @returns undefined if the directory is missing or empty.
 * @throws OracleError TSO_WRONG_FORMAT, as `prepareDirectory` does.
 */
export async function findDirectory(
  disk: Disk,
  directory: string,
  engine: StorageEngine,
): Promise<LogDirectory | undefined> {
  const names = await listIfExists(disk, directory);
  if (!names.includes(ENGINE)) {
    refuseUnfinished(directory, names);
    const foreign = names.filter((name) => !UNFINISHED.test(name) && name !== LOCK_NAME);
    const [other] = foreign;
    if (other === undefined) return undefined;
    throw wrong(
      `${join(directory, other)} is not a file of a node: ${adviseOnForeignFiles(foreign, false)}`,
    );
  }
  const { keptBy, format } = await readEngine(disk, directory);
  if (keptBy !== engine)
    throw wrong(`${directory} is kept by the engine ${keptBy}, and this node is to use ${engine}`);
  if (format !== STORAGE_FORMAT)
    throw wrong(`${directory} has format ${format}, and this release reads ${STORAGE_FORMAT}`);
  return partsOf(directory);
}

/**
 * A command that was cut off may have left a directory on which no node can be started yet.
 * @throws OracleError TSO_WRONG_FORMAT that says how to go on
 */
export async function checkFinished(disk: Disk, directory: string): Promise<void> {
  const names = await listIfExists(disk, directory);
  if (!names.includes(ENGINE)) refuseUnfinished(directory, names);
}

function refuseUnfinished(directory: string, names: readonly string[]): void {
  if (names.includes(SEALED) || names.includes(MOVED))
    throw wrong(
      `${directory} is being recovered: run \`tsoracle recover --data-dir ${directory}\` again`,
    );
  if (names.includes(INCOMPLETE))
    throw wrong(
      `${directory} is not complete: run the command again that was to make it (${join(directory, INCOMPLETE)} names it)`,
    );
}

/**
 * The engine that keeps the directory of a node, as the file names it.
 * @throws OracleError TSO_WRONG_FORMAT if it names none.
 */
export async function readEngine(
  disk: Disk,
  directory: string,
): Promise<{ readonly keptBy: string; readonly format: number }> {
  const line = new TextDecoder().decode(await disk.read(join(directory, ENGINE)));
  const [, keptBy, format] = LINE.exec(line) ?? [];
  if (keptBy === undefined)
    throw wrong(
      `${join(directory, ENGINE)} does not name an engine: it reads ${JSON.stringify(line.slice(0, 80))}`,
    );
  return { keptBy, format: Number(format) };
}

function wrong(what: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", what);
}

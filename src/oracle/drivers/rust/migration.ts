/**
 * Takes over the data directory of a single Rust tsoracle server. Everything that was granted is
 * copied to a journal, and Rust tsoracle can no longer use the directory. Each step is durable
 * before the next one starts.
 *
 * 1. Acquire the locks of both programs, then read and verify all files.
 * 2. Create a hard link to `state` under its backup name, then atomically replace `state` with a
 *    seal that Rust tsoracle rejects. The file must never be missing, because Rust tsoracle would
 *    then reissue all values.
 * 3. Write the first journal segment, which contains the entire state.
 * 4. Rename the remaining files to their backup names.
 *
 * A run that finds an unsealed `state` starts from the beginning, because Rust tsoracle may have
 * granted more values since the last run. A run that finds the seal resumes after step 2.
 */
import { join } from "node:path";
import { encodeUtf8 } from "../../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../../lib/base/errors.ts";
import { failpoint, failpointsArmed } from "../../../lib/base/failpoints.ts";
import { type Logger, silentLogger } from "../../../lib/base/logger.ts";
import { type DirectoryLock, type ReplacingDisk, removeIfExists } from "../../../lib/disk/disk.ts";
import { createJournal } from "../../../lib/disk/journal.ts";
import { nodeDisk } from "../../../lib/disk/node-disk.ts";
import { listSegments } from "../../../lib/disk/recovery.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import { counted } from "../../../lib/platform/format.ts";
import type { OracleTables } from "../../rules/state.ts";
import { REMEDY, readLockedFileDirectory } from "../file.ts";
import { frameOf } from "../file-ops.ts";
import { refuseMoved } from "../moved.ts";
import {
  type Found,
  findRustDirectory,
  kept,
  type LockFile,
  lockRustDirectory,
  NAMES,
  readRustDirectory,
  SEAL,
  SEAL_UNFINISHED,
  STATE,
} from "./directory.ts";

export interface TakeOverOptions {
  readonly directory: string;
  readonly logger?: Logger | undefined;
  /** @defaultValue the file system of this machine */
  readonly disk?: ReplacingDisk | undefined;
  /** Acquires the lock that Rust tsoracle uses. @defaultValue `holdFlock` */
  readonly lockFile?: LockFile | undefined;
  /** Returns the current time in ms since 1970. @defaultValue `Date.now` */
  readonly now?: (() => number) | undefined;
}

interface Place {
  readonly disk: ReplacingDisk;
  readonly directory: string;
}

/** The disk space that the first segments need in addition to the state. */
const ROOM_BYTES = 1024 * 1024;

/**
 * Converts a Rust tsoracle data directory so that `fileDriver` can open it. Does nothing if the
 * directory contains no Rust tsoracle data.
 * @throws OracleError TSO_LOCKED if a server is using the directory; TSO_STORAGE if the disk fails
 * or a file is damaged (with the file and offset); TSO_WRONG_FORMAT if the directory also contains
 * other data.
 */
export async function takeOverRustDirectory({
  directory,
  logger = silentLogger,
  disk = nodeDisk,
  lockFile,
  now = Date.now,
}: TakeOverOptions): Promise<void> {
  const place = { disk, directory };
  if (isOurs(await findRustDirectory(disk, directory))) return;
  await refuseMoved(disk, directory);
  const lock = await lockRustDirectory(disk, directory, lockFile);
  try {
    const found = await findRustDirectory(disk, directory); // another process may have taken it over
    if (isOurs(found)) return;
    await guardStorage(directory, async () => {
      if (found.stage !== "written") await write(place, found, now());
      await renameRest(place, found.left);
      const tables = await readLockedFileDirectory(place);
      logger.info({ event: "data-taken-over", directory }, describeTakeover(directory, tables));
    });
  } finally {
    await lock.release();
  }
}

function isOurs({ stage }: Found): boolean {
  return stage === "absent" || stage === "taken-over";
}

/** Steps 1 to 3. */
async function write(place: Place, found: Found, nowMs: number): Promise<void> {
  const { disk, directory } = place;
  await listSegments(disk, directory, NAMES); // refuses foreign files, as the journal would
  const tables = await readRustDirectory(place, found, nowMs).catch((error: unknown) => {
    if (!(error instanceof OracleError) || error.code !== "TSO_STORAGE") throw error;
    const detail = `${error.detail}. Nothing was changed. ${REMEDY}`;
    throw new OracleError("TSO_STORAGE", detail, { cause: error });
  });
  const first = frameOf({ opens: 0 }, [...tables.capture()]);
  if (found.stage === "original") {
    const bytes = first.ops.reduce((sum, op) => sum + op.length, ROOM_BYTES);
    const free = await disk.freeBytes(directory);
    if (free < bytes) {
      throw new OracleError(
        "TSO_STORAGE",
        `the disk that contains ${directory} has ${free} bytes free, but the takeover needs ${bytes}. Nothing was changed`,
      );
    }
    await seal(place);
  }
  // An interrupted run may have left the seal under both names, or only in the page cache.
  await removeIfExists(disk, join(directory, SEAL_UNFINISHED));
  await disk.syncDirectory(directory);
  if (failpointsArmed()) await failpoint("takeover/sealed");
  const lock: DirectoryLock = { release: async () => undefined }; // the caller holds the lock
  const journal = await createJournal({ ...place, allowedFiles: NAMES, lock }, first);
  await journal.close();
  if (failpointsArmed()) await failpoint("takeover/written");
}

/** Step 2. */
async function seal({ disk, directory }: Place): Promise<void> {
  const state = join(directory, STATE);
  const text = join(directory, SEAL_UNFINISHED);
  // Remove any files that an interrupted run left behind.
  for (const path of [join(directory, kept(STATE)), text]) await removeIfExists(disk, path);
  await disk.link(state, join(directory, kept(STATE)));
  const file = await disk.create(text);
  try {
    await file.write(encodeUtf8(SEAL), 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.syncDirectory(directory);
  if (failpointsArmed()) await failpoint("takeover/kept");
  await disk.rename(text, state);
}

/** Step 4. */
async function renameRest({ disk, directory }: Place, names: readonly string[]): Promise<void> {
  // An interrupted run may have left the journal's name only in the page cache.
  await disk.syncDirectory(directory);
  for (const name of names) await disk.rename(join(directory, name), join(directory, kept(name)));
  await disk.syncDirectory(directory);
}

function describeTakeover(
  directory: string,
  { sequenceCount, leaseCount, highWater }: OracleTables,
): string {
  return (
    `took over ${directory} from Rust tsoracle: ${counted(sequenceCount, "sequence")}, ${counted(leaseCount, "lease")}, high water ${highWater} ms. ` +
    `The old files are preserved as *${kept("")}; reverting to them is safe only until this server grants a value`
  );
}

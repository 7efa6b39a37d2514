/**
 * Takes over the directory of a single server of the original tsoracle: our journal gets all that
 * was granted, and the original can never go on there. Each step is durable before the next one.
 *
 * 1. Both programs' locks are taken, and all files are read and verified.
 * 2. `state` gets a second name. A text that the original refuses then takes the first one, in one
 *    step: without a file of this name, the original would grant everything again.
 * 3. The journal gets its first segment, with the whole state in it.
 * 4. The other files get their second names, too.
 *
 * A run that finds the original's `state` begins anew, because the original may have granted more
 * since. One that finds the text goes on from there.
 */
import { join } from "node:path";
import { encodeUtf8 } from "../../../base/encoding/bytes.ts";
import { OracleError } from "../../../base/errors.ts";
import { failpoint, failpointsArmed } from "../../../base/failpoints.ts";
import { type Logger, silentLogger } from "../../../base/logger.ts";
import { type DirectoryLock, type ReplacingDisk, removeIfExists } from "../../../disk/disk.ts";
import { createJournal } from "../../../disk/journal.ts";
import { nodeDisk } from "../../../disk/node-disk.ts";
import { listSegments } from "../../../disk/recovery.ts";
import { guardStorage } from "../../../disk/storage-error.ts";
import type { OracleTables } from "../../rules/state.ts";
import { REMEDY, readLockedFileDirectory } from "../file.ts";
import { frameOf } from "../file-ops.ts";
import { refuseMoved } from "../moved.ts";
import {
  type Found,
  findOriginal,
  kept,
  type LockFile,
  lockOriginal,
  NAMES,
  readOriginal,
  SEAL,
  SEAL_UNFINISHED,
  STATE,
} from "./directory.ts";

export interface TakeOverOptions {
  readonly directory: string;
  readonly logger?: Logger | undefined;
  /** @defaultValue the file system of this machine */
  readonly disk?: ReplacingDisk | undefined;
  /** Takes a lock that the original respects. @defaultValue `holdFlock` */
  readonly lockFile?: LockFile | undefined;
  /** ms since 1970. @defaultValue `Date.now` */
  readonly now?: (() => number) | undefined;
}

interface Place {
  readonly disk: ReplacingDisk;
  readonly directory: string;
}

/** Room that the first segments need, beside the state. */
const ROOM_BYTES = 1024 * 1024;

/**
 * Returns once `fileDriver` can open the directory. Does nothing if it has no data of the original.
 * @throws OracleError TSO_LOCKED if a server uses the directory; TSO_STORAGE for damage, with file
 * and offset, or if the disk fails; TSO_WRONG_FORMAT if the directory has other data, too
 */
export async function takeOverOriginal({
  directory,
  logger = silentLogger,
  disk = nodeDisk,
  lockFile,
  now = Date.now,
}: TakeOverOptions): Promise<void> {
  const place = { disk, directory };
  if (isOurs(await findOriginal(disk, directory))) return;
  await refuseMoved(disk, directory);
  const lock = await lockOriginal(disk, directory, lockFile);
  try {
    const found = await findOriginal(disk, directory); // another process may have taken it over
    if (isOurs(found)) return;
    await guardStorage(directory, async () => {
      if (found.stage !== "written") await write(place, found, now());
      await renameRest(place, found.left);
      const tables = await readLockedFileDirectory(place);
      logger.info({ event: "data-taken-over", directory }, textOf(directory, tables));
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
  const tables = await readOriginal(place, found, nowMs).catch((error: unknown) => {
    if (!(error instanceof OracleError) || error.code !== "TSO_STORAGE") throw error;
    const detail = `${error.detail}. Nothing was changed. ${REMEDY}`;
    throw new OracleError("TSO_STORAGE", detail, { cause: error });
  });
  const first = frameOf({ opens: 0 }, [...tables.capture()]);
  if (found.stage === "original") {
    const bytes = first.ops.reduce((sum, op) => sum + op.length, ROOM_BYTES);
    const free = await disk.freeBytes(directory);
    if (free < bytes)
      throw new OracleError(
        "TSO_STORAGE",
        `the disk under ${directory} has ${free} free bytes, and taking over its data needs ${bytes}. Nothing was changed`,
      );
    await seal(place);
  }
  // a run that was cut off may have left the seal under both names, or in the page cache alone
  await removeIfExists(disk, join(directory, SEAL_UNFINISHED));
  await disk.syncDirectory(directory);
  if (failpointsArmed()) await failpoint("takeover/sealed");
  const lock: DirectoryLock = { release: async () => undefined }; // held to the end
  const journal = await createJournal({ ...place, beside: NAMES, lock }, first);
  await journal.close();
  if (failpointsArmed()) await failpoint("takeover/written");
}

/** Step 2. */
async function seal({ disk, directory }: Place): Promise<void> {
  const [state, text] = [join(directory, STATE), join(directory, SEAL_UNFINISHED)];
  // what a run has left that was cut off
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
  for (const name of names) await disk.rename(join(directory, name), join(directory, kept(name)));
  await disk.syncDirectory(directory);
}

function textOf(directory: string, { sequenceCount, leaseCount, highWater }: OracleTables): string {
  return (
    `took over ${directory} from the original tsoracle: ${sequenceCount} sequences, ${leaseCount} leases, high water ${highWater} ms. ` +
    `Its files are kept as *${kept("")}; going back to them is safe only while this server has granted nothing`
  );
}

/**
 * Finds and reads the directory of a single server of the original tsoracle, before and after
 * `take-over.ts` has made it one of ours.
 */
import { join } from "node:path";
import { OracleError } from "../../../base/errors.ts";
import { type DirectoryLock, type Disk, listIfExists } from "../../../disk/disk.ts";
import { holdFlock } from "../../../disk/flock.ts";
import { damaged } from "../../../disk/recovery.ts";
import { guardStorage } from "../../../disk/storage-error.ts";
import type { OracleTables } from "../../rules/state.ts";
import { decodeDense, decodeLeases, decodeState } from "./format.ts";
import { tablesOfOriginal } from "./state.ts";

/** Where the original begins: without this file it grants everything again. */
export const STATE = "state";
const DENSE = "dense";
const LEASES = "leases";
/** What it writes before it renames the file; a crash may leave it. */
const unfinished = (name: string): string => `${name}.tmp`;
/** The name of a file of the original once it was taken over. */
export const kept = (name: string): string => `${name}.before-takeover`;
/** The text that takes the place of `state`, until it does. */
export const SEAL_UNFINISHED = "state.takeover";

const FILES = [STATE, DENSE, LEASES].flatMap((name) => [name, unfinished(name)]);
/** Names that may stand beside the journal, and while a take-over is under way. */
const TAKEN_OVER: ReadonlySet<string> = new Set([STATE, ...FILES.map(kept)]);
export const NAMES: ReadonlySet<string> = new Set([...FILES, ...TAKEN_OVER, SEAL_UNFINISHED]);
const NONE: ReadonlySet<string> = new Set();

/** Stands in `state` once a directory is taken over. The original refuses it. */
export const SEAL =
  "tsoracle for Node.js has taken over this directory: its data is in the files wal-*.seg.\n";
const MAGIC = "TSOR";

/** Of each file of the original. */
const FILE_BYTES_MAX = 64 * 1024 * 1024;

/**
 * `original`: it can go on there. `sealed`: it refuses the directory, which has no journal yet.
 * `written`: the journal has everything, and files of the original still have their names.
 */
type Stage = "absent" | "original" | "sealed" | "written" | "taken-over";

export interface Found {
  readonly stage: Stage;
  /** Files of the original that still have their names, without `state`. */
  readonly left: readonly string[];
}

/**
 * @throws OracleError TSO_STORAGE if `state` is damaged; TSO_WRONG_FORMAT if a file is missing that
 * says what was granted, or if the directory has data of both programs
 */
export async function findOriginal(disk: Disk, directory: string): Promise<Found> {
  return guardStorage(directory, async () => {
    const names = await listIfExists(disk, directory);
    const left = FILES.filter((name) => name !== STATE && names.includes(name));
    if (!names.some((name) => NAMES.has(name))) return { stage: "absent", left };
    const hasJournal = names.some((name) => name.endsWith(".seg"));
    const isSealed = names.includes(STATE) && (await readSeal(disk, directory));
    if (isSealed && hasJournal) return { stage: left.length > 0 ? "written" : "taken-over", left };
    if (hasJournal && names.includes(STATE))
      throw wrong(
        `${directory} has a journal (wal-*.seg), and ${STATE} is of the original tsoracle: both may have granted values since. ` +
          "Move the files of one of them to another directory; `tsoracle import` merges them",
      );
    for (const name of [STATE, DENSE, LEASES]) {
      const isMissing = name === STATE || names.includes(kept(name));
      if (isMissing && !names.includes(name))
        throw wrong(
          `${join(directory, name)} is missing: it says what was granted, so bring it back`,
        );
    }
    return { stage: isSealed ? "sealed" : "original", left };
  });
}

/** Whether the original refuses `state`. */
async function readSeal(disk: Disk, directory: string): Promise<boolean> {
  const path = join(directory, STATE);
  const text = new TextDecoder().decode(await disk.readPart(path, 0, SEAL.length + 1));
  if (text !== SEAL && !text.startsWith(MAGIC))
    throw damaged(path, 0, "it is no file of the original tsoracle, or is damaged");
  return text === SEAL;
}

/**
 * Names of files that may stand beside the journal.
 * @throws OracleError as `findOriginal`; TSO_WRONG_FORMAT if the original can go on there, or its
 * take-over was cut off
 */
export async function takenOverFiles(disk: Disk, directory: string): Promise<ReadonlySet<string>> {
  const { stage } = await findOriginal(disk, directory);
  if (stage === "absent") return NONE;
  if (stage === "taken-over") return TAKEN_OVER;
  throw wrong(
    `${directory} has the data of a server of the original tsoracle: \`tsoracle serve file --state-dir ${directory}\` takes it over`,
  );
}

/** Takes the lock of an original server. @defaultValue `holdFlock` */
export type LockFile = (path: string) => Promise<DirectoryLock>;

/**
 * Locks the directory for this program, and against the original.
 * @throws OracleError TSO_LOCKED if one of them uses it
 */
export async function lockOriginal(
  disk: Disk,
  directory: string,
  lockFile: LockFile = holdFlock,
): Promise<DirectoryLock> {
  const own = await disk.lock(directory);
  // on macOS both programs lock the same file in the same way
  if (process.platform === "darwin") return own;
  try {
    const theirs = await lockFile(join(directory, "LOCK"));
    return {
      release: async () => {
        await theirs.release();
        await own.release();
      },
    };
  } catch (error) {
    await own.release();
    if (error instanceof OracleError && error.code === "TSO_LOCKED")
      throw new OracleError(
        "TSO_LOCKED",
        `${error.detail}: stop the server of the original tsoracle that uses ${directory} first`,
      );
    throw error;
  }
}

/**
 * Reads everything that the original has granted, and verifies it. The caller holds the lock.
 * @throws OracleError TSO_STORAGE for damage, with file and offset
 */
export async function readOriginal(
  place: { readonly disk: Disk; readonly directory: string },
  { stage, left }: Found,
  nowMs: number,
): Promise<OracleTables> {
  const stateName = stage === "sealed" ? kept(STATE) : STATE;
  const files = new OriginalFiles(place, [stateName, ...left]);
  const highWaters = [
    ...(await files.read(stateName, decodeState)),
    ...(await files.readUnfinished(STATE, decodeState)),
  ];
  const dense = [
    ...(await files.read(DENSE, decodeDense)),
    ...(await files.readUnfinished(DENSE, decodeDense)),
  ];
  const leases = [
    ...(await files.read(LEASES, decodeLeases)),
    ...(await files.readUnfinished(LEASES, decodeLeases)),
  ].flat();
  const next = new Map<string, bigint>();
  for (const [key, value] of dense.flatMap((each) => [...each.next]))
    if (value >= (next.get(key) ?? 0n)) next.set(key, value);
  return tablesOfOriginal(
    {
      highWater: Math.max(...highWaters),
      sequences: { maxKeys: dense.at(-1)?.maxKeys ?? 0n, next },
      leases: [...new Map(leases.map((lease) => [lease.id, lease])).values()],
    },
    nowMs,
  );
}

type Decode<T> = (path: string, bytes: Uint8Array) => T;

class OriginalFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #names: readonly string[];

  constructor(
    { disk, directory }: { readonly disk: Disk; readonly directory: string },
    names: readonly string[],
  ) {
    this.#disk = disk;
    this.#directory = directory;
    this.#names = names;
  }

  /** Returns nothing for a file that does not exist: the original creates it when it needs it. */
  async read<T>(name: string, decode: Decode<T>): Promise<readonly T[]> {
    if (!this.#names.includes(name)) return [];
    const path = join(this.#directory, name);
    const bytes = await this.#disk.readPart(path, 0, FILE_BYTES_MAX + 1);
    if (bytes.length > FILE_BYTES_MAX)
      throw damaged(path, FILE_BYTES_MAX, "the original tsoracle writes no file of this length");
    return [decode(path, bytes)];
  }

  /**
   * Reads what a crash has left of a write. Usually no caller was answered from it. But if it is
   * whole, the disk may have lost the file's new name after the answer; so it counts.
   */
  async readUnfinished<T>(name: string, decode: Decode<T>): Promise<readonly T[]> {
    try {
      return await this.read(unfinished(name), decode);
    } catch (error) {
      if (error instanceof OracleError) return [];
      throw error;
    }
  }
}

function wrong(reason: string): OracleError {
  return new OracleError("TSO_WRONG_FORMAT", reason);
}

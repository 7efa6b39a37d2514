/**
 * Detects and reads the data directory of a single Rust tsoracle server, before and after
 * `migration.ts` has converted it.
 */
import { join } from "node:path";
import { OracleError } from "../../../lib/base/errors.ts";
import { quoteForShell } from "../../../lib/base/shell.ts";
import { type DirectoryLock, type Disk, listIfExists } from "../../../lib/disk/disk.ts";
import { holdFlock } from "../../../lib/disk/flock.ts";
import { damaged, holdsOnlyRecord } from "../../../lib/disk/recovery.ts";
import { guardStorage } from "../../../lib/disk/storage-error.ts";
import type { OracleTables } from "../../rules/state.ts";
import { decodeDense, decodeLeases, decodeState } from "./format.ts";
import { convertRustState } from "./state.ts";

/** The file that Rust tsoracle reads first. If it is missing, Rust tsoracle reissues all values. */
export const STATE = "state";
const DENSE = "dense";
const LEASES = "leases";
/** The temporary name that Rust tsoracle writes to before a rename. A crash may leave this file. */
const unfinished = (name: string): string => `${name}.tmp`;
/** The name under which a Rust tsoracle file is preserved after the takeover. */
export const kept = (name: string): string => `${name}.before-takeover`;
/** The temporary name of the seal, until it replaces `state`. */
export const SEAL_UNFINISHED = "state.takeover";

const FILES = [STATE, DENSE, LEASES].flatMap((name) => [name, unfinished(name)]);
/** The file names that are allowed alongside the journal. `NAMES` applies during a takeover. */
const TAKEN_OVER: ReadonlySet<string> = new Set([STATE, ...FILES.map(kept)]);
export const NAMES: ReadonlySet<string> = new Set([...FILES, ...TAKEN_OVER, SEAL_UNFINISHED]);
const NONE: ReadonlySet<string> = new Set();

/** The contents of `state` after a takeover. Rust tsoracle refuses to start with this file. */
export const SEAL =
  "tsoracle for Node.js has taken over this directory: its data is in the files wal-*.seg.\n";
const MAGIC = "TSOR";

/** The maximum size of a Rust tsoracle file. */
const FILE_BYTES_MAX = 64 * 1024 * 1024;

/**
 * The progress of a takeover:
 * - `original`: Rust tsoracle can still use the directory.
 * - `sealed`: Rust tsoracle rejects the directory, but there is no journal yet.
 * - `written`: the journal is complete, but some Rust tsoracle files have not been renamed yet.
 */
type Stage = "absent" | "original" | "sealed" | "written" | "taken-over";

export interface Found {
  readonly stage: Stage;
  /** The Rust tsoracle files that have not been renamed, excluding `state`. */
  readonly left: readonly string[];
}

/**
 * @throws OracleError TSO_STORAGE if `state` is damaged; TSO_WRONG_FORMAT if a file that records
 * granted values is missing, or if the directory contains data from both programs.
 */
export async function findRustDirectory(disk: Disk, directory: string): Promise<Found> {
  return guardStorage(directory, async () => {
    const listed = await listIfExists(disk, directory);
    const isRecord = listed.includes(STATE) && (await holdsOnlyRecord(disk, directory, STATE));
    const names = isRecord ? listed.filter((name) => name !== STATE) : listed;
    const left = FILES.filter((name) => name !== STATE && names.includes(name));
    if (!names.some((name) => NAMES.has(name))) return { stage: "absent", left };
    const hasJournal = names.some((name) => name.endsWith(".seg"));
    const isSealed = names.includes(STATE) && (await readSeal(disk, directory));
    if (isSealed && hasJournal) return { stage: left.length > 0 ? "written" : "taken-over", left };
    if (hasJournal && names.includes(STATE)) {
      throw wrong(
        `${directory} contains both a journal (wal-*.seg) and the ${STATE} file of Rust tsoracle, and both programs may have granted values. ` +
          "Move the files of one program to another directory, then merge them with `tsoracle import`",
      );
    }
    for (const name of [STATE, DENSE, LEASES]) {
      const isMissing = name === STATE || names.includes(kept(name));
      if (isMissing && !names.includes(name)) {
        throw wrong(
          `${join(directory, name)} is missing: restore it, because it records which values were granted`,
        );
      }
    }
    return { stage: isSealed ? "sealed" : "original", left };
  });
}

/** Returns whether `state` contains the seal, which makes Rust tsoracle reject it. */
async function readSeal(disk: Disk, directory: string): Promise<boolean> {
  const path = join(directory, STATE);
  const text = new TextDecoder().decode(await disk.readPart(path, 0, SEAL.length + 1));
  if (text !== SEAL && !text.startsWith(MAGIC)) {
    throw damaged(path, 0, "it is not a Rust tsoracle file, or it is damaged");
  }
  return text === SEAL;
}

/**
 * Returns the file names that are allowed alongside the journal.
 * @throws OracleError in the same cases as `findRustDirectory`; TSO_WRONG_FORMAT if Rust tsoracle
 * can still use the directory, or if its takeover was interrupted.
 */
export async function takenOverFiles(disk: Disk, directory: string): Promise<ReadonlySet<string>> {
  const { stage } = await findRustDirectory(disk, directory);
  if (stage === "absent") return NONE;
  if (stage === "taken-over") return TAKEN_OVER;
  throw wrong(
    `${directory} contains the data of a Rust tsoracle server: run \`tsoracle serve file --state-dir ${quoteForShell(directory)}\` to take it over`,
  );
}

/** Acquires the lock that a Rust tsoracle server uses. @defaultValue `holdFlock` */
export type LockFile = (path: string) => Promise<DirectoryLock>;

/**
 * Acquires the directory locks of both this program and Rust tsoracle.
 * @throws OracleError TSO_LOCKED if either program is using the directory.
 */
export async function lockRustDirectory(
  disk: Disk,
  directory: string,
  lockFile: LockFile = holdFlock,
): Promise<DirectoryLock> {
  const own = await disk.lock(directory);
  // On macOS, both programs lock the same file in the same way.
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
    if (error instanceof OracleError && error.code === "TSO_LOCKED") {
      throw new OracleError(
        "TSO_LOCKED",
        `${error.detail}: first stop the Rust tsoracle server that is using ${directory}`,
      );
    }
    throw error;
  }
}

/**
 * Reads and verifies everything that Rust tsoracle has granted. The caller must hold the lock.
 * @throws OracleError TSO_STORAGE, with the file and offset, if a file is damaged.
 */
export async function readRustDirectory(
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
  for (const [key, value] of dense.flatMap((each) => [...each.next])) {
    if (value >= (next.get(key) ?? 0n)) next.set(key, value);
  }
  return convertRustState(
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

  /**
   * Returns an empty list if the file does not exist. Rust tsoracle creates its files on demand.
   */
  async read<T>(name: string, decode: Decode<T>): Promise<readonly T[]> {
    if (!this.#names.includes(name)) return [];
    const path = join(this.#directory, name);
    const bytes = await this.#disk.readPart(path, 0, FILE_BYTES_MAX + 1);
    if (bytes.length > FILE_BYTES_MAX) {
      throw damaged(path, FILE_BYTES_MAX, "the file is larger than any that Rust tsoracle writes");
    }
    return [decode(path, bytes)];
  }

  /**
   * Reads a temporary file that a crash left behind. Usually no caller has received the values in
   * it. A complete file still counts, because the disk may have lost the rename after the response
   * was sent.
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

import { type Epoch, epoch as epochOf } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { type Logger, silentLogger } from "../../base/logger.ts";
import { integerOption } from "../../base/options.ts";
import type { Disk } from "../../disk/disk.ts";
import {
  createJournal,
  hasJournal,
  inspectJournal,
  inspectLocked,
  type JournalFound,
  openJournal,
} from "../../disk/journal.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { guardStorage } from "../../disk/storage-error.ts";
import { warnOfUnknownOptions } from "../../unknown-options.ts";
import type { ConsensusDriver } from "../driver.ts";
import { importChanges } from "../rules/import.ts";
import { type OracleChange, OracleTables } from "../rules/state.ts";
import { PHYSICAL_MS_MAX } from "../rules/timestamp.ts";
import { frameOf, type Image, imageCodec, Replay } from "./file-ops.ts";
import { FileStore } from "./file-store.ts";
import { refuseMoved } from "./moved.ts";
import { takenOverFiles } from "./rust/directory.ts";
import { storeDriver } from "./store.ts";

export interface FileDriverOptions {
  /** The directory for this driver's files, and nothing else. Created if it is missing. */
  readonly directory: string;
  /**
   * False refuses a directory without a journal, which is what a missing mount looks like.
   * @defaultValue true
   */
  readonly create?: boolean | undefined;
  /** Size of a segment in bytes, from 4096 up. @defaultValue 8 MiB */
  readonly segmentBytes?: number | undefined;
  /** @defaultValue the file system of this machine */
  readonly disk?: Disk | undefined;
  readonly logger?: Logger | undefined;
}

/** Where a directory is damaged. */
export const REMEDY =
  "Do not restore an older copy, which would grant values twice: " +
  "create a new directory that begins above everything granted (docs/operations/backup.md)";

const FILE_OPTIONS = {
  directory: true,
  create: true,
  segmentBytes: true,
  disk: true,
  logger: true,
};

/**
 * A single node's oracle in a directory: a journal of changes, with one flush for all commands that
 * arrived together. Its epoch is the number of times the directory was opened, from 1.
 * @throws OracleError TSO_LOCKED where another process has the directory open; TSO_STORAGE where it
 * is damaged or the disk fails; TSO_WRONG_FORMAT where it holds other data, or a newer release
 * wrote it.
 */
export async function fileDriver(options: FileDriverOptions): Promise<ConsensusDriver> {
  warnOfUnknownOptions("fileDriver", options, FILE_OPTIONS);
  return storeDriver(await openFileStore(options));
}

/**
 * Creates a directory whose timestamps begin above `seedPhysicalMs`, for an oracle that replaces
 * another one.
 * @throws OracleError TSO_INVALID_OPTION for a seed outside 0 to 2^46-1; TSO_WRONG_FORMAT where the
 * directory is not empty.
 */
export async function initFileDirectory(
  options: FileDriverOptions & { readonly seedPhysicalMs?: number | undefined },
): Promise<void> {
  warnOfUnknownOptions("initFileDirectory", options, { ...FILE_OPTIONS, seedPhysicalMs: true });
  const seedPhysicalMs = integerOption("seedPhysicalMs", options.seedPhysicalMs ?? 0, {
    from: 0,
    through: PHYSICAL_MS_MAX,
  });
  const place = await journalPlace(options);
  const journal = await createJournal(
    place,
    frameOf({ opens: 0 }, [{ type: "high-water", highWater: seedPhysicalMs }]),
  );
  await journal.close();
}

/** The contents of a stopped server's directory. */
export interface FileDirectoryReport {
  /** How often it was opened. */
  readonly opens: number;
  /** That of its last server: the same number, unless a state with higher epochs was imported. */
  readonly epoch: Epoch;
  readonly highWater: number;
  readonly sequences: number;
  readonly leases: number;
  readonly frames: number;
  readonly segments: { readonly first: number; readonly last: number };
  /** Whether the last write was interrupted by a crash; the next start removes it. */
  readonly torn: boolean;
}

/**
 * Reads and verifies everything that a start would; changes nothing.
 * @throws OracleError as `fileDriver` does; TSO_WRONG_FORMAT also where there is no journal yet.
 */
export async function inspectFileDirectory(
  options: FileDriverOptions,
): Promise<FileDirectoryReport> {
  const { tables, meta, frames, torn, ...found } = await inspected(options);
  const { highWater, sequenceCount: sequences, leaseCount: leases } = tables;
  const segments = { first: found.firstSegment, last: found.lastSegment };
  const { opens } = imageCodec.decode(meta);
  const epoch = epochOf(BigInt(opens) > tables.fence ? BigInt(opens) : tables.fence);
  return { opens, epoch, highWater, sequences, leases, frames, segments, torn };
}

/** Reads the state of a stopped server. @throws OracleError as `inspectFileDirectory` does. */
export async function readFileDirectory(options: FileDriverOptions): Promise<OracleTables> {
  return (await inspected(options)).tables;
}

async function inspected(
  options: FileDriverOptions,
): Promise<JournalFound & { readonly tables: OracleTables }> {
  const place = await journalPlace(options);
  const replay = new Replay();
  const found = await inspectJournal({ ...place, replay: (frame) => replay.frame(frame) });
  return { ...found, tables: replay.tables };
}

/**
 * As `readFileDirectory`, for a caller that holds the lock of the directory, and keeps it.
 * @param beside names of other files that may be in the directory
 */
export async function readLockedFileDirectory(
  options: FileDriverOptions,
  beside: ReadonlySet<string> = new Set(),
): Promise<OracleTables> {
  const place = await journalPlace(options);
  const names = new Set([...place.beside, ...beside]);
  const replay = new Replay();
  const { meta } = await guardStorage(place.directory, () =>
    inspectLocked({ ...place, beside: names, replay: (frame) => replay.frame(frame) }),
  );
  imageCodec.decode(meta); // a node of a cluster has another kind of journal
  return replay.tables;
}

/**
 * Imports what another oracle has granted, in one write: with only a part of it, this oracle would
 * grant some values again. Creates the directory if it is missing.
 * @returns the changes made; none if the directory had all of it already.
 * @throws OracleError as `fileDriver` does; TSO_INVALID_ARGUMENT where the two states contradict
 * each other (`importChanges`).
 */
export async function importIntoFileDirectory(
  options: FileDriverOptions,
  imported: OracleTables,
): Promise<readonly OracleChange[]> {
  const store = await openFileStore(options);
  try {
    const current = new OracleTables();
    for (const change of await store.open(store.epoch)) current.change(change);
    const changes = importChanges(current, imported);
    if (changes.length > 0) await store.commit(changes, store.epoch);
    return changes;
  } finally {
    await store.close();
  }
}

/**
 * The state that `importIntoFileDirectory` would merge into: empty if there is no journal yet.
 * Changes nothing.
 * @throws OracleError as `fileDriver` does.
 */
export async function readImportTarget(options: FileDriverOptions): Promise<OracleTables> {
  const isNew = !(await hasJournal(await journalPlace(options)));
  return isNew ? new OracleTables() : readFileDirectory(options);
}

async function openFileStore(options: FileDriverOptions): Promise<FileStore> {
  const { directory, create = true, logger = silentLogger } = options;
  const place = await journalPlace(options);
  const parts = { disk: place.disk, directory, logger };
  if (!(await hasJournal(place))) {
    if (!create)
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${directory} holds no data: mount the missing disk, or create the data with \`tsoracle init\``,
      );
    logger.info(
      { event: "data-created", directory },
      "the directory is empty: starting with new data",
    );
    const image = { opens: 1 };
    const journal = await createJournal(place, frameOf(image, []));
    return FileStore.create({ ...parts, journal, image, tables: new OracleTables() });
  }
  const replay = new Replay();
  let image: Image = { opens: 0 };
  const journal = await openJournal({
    ...place,
    replay: (frame) => replay.frame(frame),
    revive: (meta) => {
      image = { opens: imageCodec.decode(meta).opens + 1 };
      return imageCodec.encode(image);
    },
  });
  if (journal.torn)
    logger.warn(
      { event: "torn-write-removed", directory },
      "removed the last write, which a crash had interrupted; no caller was told that it succeeded",
    );
  return FileStore.create({ ...parts, journal, image, tables: replay.tables });
}

/** @throws OracleError if the data was moved, or is still that of the original tsoracle */
async function journalPlace({ disk = nodeDisk, directory, segmentBytes }: FileDriverOptions) {
  if (segmentBytes !== undefined)
    integerOption("segmentBytes", segmentBytes, { from: 4096, through: 1024 * 1024 * 1024 });
  const beside = await takenOverFiles(disk, directory);
  await refuseMoved(disk, directory);
  return { disk, directory, segmentBytes, wayOut: REMEDY, beside };
}

/**
 * Restores an application from a backup or an archive. The recovery code is loaded on first use.
 */
import { stat } from "node:fs/promises";
import { kindOf } from "../../base/encoding/bytes.ts";
import { U64_MAX } from "../../base/encoding/u64.ts";
import { invalidOption, OracleError } from "../../base/errors.ts";
import { invariant } from "../../base/invariant.ts";
import { integerOption } from "../../base/options.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { DAY_MS, HOUR_MS } from "../../format.ts";
import { LIMIT_RANGES } from "../../oracle/rules/limits.ts";
import { StateFileReader } from "../../recovery/backup-file.ts";
import type { GrantedSince } from "../../recovery/plan.ts";
import type { ApplicationBackup } from "../../recovery/restore-application.ts";
import type { OptionNames } from "../../unknown-options.ts";
import { rethrowForApi } from "./backup.ts";
import { parsePoint } from "./planning/points.ts";

/** The options of {@link restoreBackup}. It requires `sequences`, `skip` or `drill`. */
export interface RestoreOptions {
  /**
   * The path of a backup from `node.backup` or `tsoracle backup`. An archive that was written with
   * the option `archive` of `startNode` has its own backups, and needs no file.
   */
  readonly file?: string | undefined;
  /**
   * The directory of the option `archive` or of `node.archive`, whose commands are applied on top
   * of a backup. An archive can lag, so `sequences` or `skip` is still required, and `skip` counts
   * from its end.
   *
   * Pass the archives of all members as a list. The freshest one of the newest history is used.
   */
  readonly archive?: string | readonly string[] | undefined;
  /**
   * The point in the archive to which all machines are restored: a time, which needs a zone if it
   * is a string, or the cursor of the first change to leave out. Later numbers in the archive are
   * not issued again. An explicit `undefined` is refused.
   * @defaultValue the end of the archive
   */
  readonly until?: Date | string;
  /** The data directory to create. If it exists, it must be empty. */
  readonly directory: string;
  /**
   * The next value of each sequence, from your own records: one more than the highest value in use.
   * Pass `{}` only if you are certain that nothing was allocated after the backup.
   */
  readonly sequences?: Readonly<Record<string, bigint>> | undefined;
  /**
   * Advances each sequence in the backup by at least this many values, which can leave a gap. Pass
   * 0 only if you are certain that nothing was allocated after the backup.
   */
  readonly skip?: number | bigint | undefined;
  /**
   * Marks the new cluster as a drill, which never writes to an archive and stops no other cluster.
   * A drill needs neither `sequences` nor `skip`, and issues the same numbers as production.
   * @defaultValue false
   */
  readonly drill?: boolean | undefined;
  /** Accepts new keys that resemble stored ones, such as `Invoices`. @defaultValue false */
  readonly allowSimilarKeys?: boolean | undefined;
  /** The highest timestamp known to have been granted, if the old nodes' clocks were ahead. */
  readonly above?: bigint | undefined;
  /** The old nodes' `oracle.leaseTtlCeilingMs`. @defaultValue 300000 */
  readonly leaseTtlCeilingMs?: number | undefined;
  /** The old nodes' `oracle.windowAheadMs`. @defaultValue 3000 */
  readonly windowAheadMs?: number | undefined;
}

/** The result of {@link restoreBackup}. */
export interface RestoreResult {
  /** The names of the restored machines. */
  readonly machines: readonly string[];
  /** The next value of every sequence. */
  readonly sequences: Readonly<Record<string, bigint>>;
  /** The raised, new and unlisted keys, and warnings, as `tsoracle import` prints them. */
  readonly report: readonly string[];
}

/**
 * Creates the data directory of a new cluster from a backup. `startNode` then runs on it alone or
 * as node 1, and other nodes can `join`. Epochs and timestamps continue above the old ones. The
 * directory always uses the storage engine `"wal"`.
 *
 * The old cluster must be permanently stopped, or both would allocate the same numbers. Rows that
 * are in neither the backup nor the archive are lost. Both are verified before anything is written.
 * Rows are streamed into the directory, except that machines with an archive are held in memory.
 *
 * @throws OracleError TSO_INVALID_OPTION, TSO_INVALID_ARGUMENT if the sequences cannot be raised as
 * requested, TSO_WRONG_FORMAT if the file is not an application's backup, the archive does not
 * continue it or the directory has data, TSO_LIMIT_REACHED if the heap is too small for an archive,
 * TSO_LOCKED or TSO_STORAGE. No node starts on the directory of an interrupted restore: repeat it.
 */
export async function restoreBackup(options: RestoreOptions): Promise<RestoreResult> {
  const since = resolveRestoreOptions(options);
  const { restoreApplication } = await import("../../recovery/restore-application.ts");
  const { buildRestoreReport } = await import("../../recovery/report.ts");
  const latest = await readLatest(options);
  const { tables, application } = latest;
  const restored = await restoreApplication(options.directory, latest, since).catch(rethrowForApi);
  return {
    machines: [...application.machines.keys()],
    sequences: Object.fromEntries([...tables.sequences()].map(([key, { next }]) => [key, next])),
    report: buildRestoreReport(restored, "the backup").lines,
  };
}

async function readLatest({ file, archive, until }: RestoreOptions): Promise<ApplicationBackup> {
  const point = until === undefined ? undefined : parsePoint("until", until);
  const backup = file === undefined ? undefined : await readBackupFile(file);
  if (archive !== undefined) {
    const { applyFreshest } = await import("./reading/freshest.ts");
    const places = [archive].flat().map((root) => ({ disk: nodeDisk, root }));
    return applyFreshest(places, { backup, until: point });
  }
  invariant(backup !== undefined, "a restore without an archive has a file");
  return backup;
}

async function readBackupFile(file: string) {
  const { streamFile } = await import("../../recovery/backup-sections.ts");
  // A pipe can be read only once. If the file is missing, reading it reports the error.
  const found = await stat(file).catch(() => undefined);
  const reader = new StateFileReader({
    keepsMachines: true,
    path: found?.isFile() ? file : undefined,
  });
  for await (const bytes of streamFile(file)) reader.push(bytes);
  const { head, tables, application } = reader.finish();
  if (application !== undefined) return { tables, application, exportedAtMs: head.exportedAtMs };
  throw new OracleError(
    "TSO_WRONG_FORMAT",
    `${file} contains only an oracle, and no machines: restore it with \`tsoracle import\``,
  );
}

const KEY_BYTES_MAX = LIMIT_RANGES.maxKeyBytes.through;

const NAMES: OptionNames<RestoreOptions> = {
  file: true,
  archive: true,
  until: true,
  directory: true,
  sequences: true,
  skip: true,
  drill: true,
  allowSimilarKeys: true,
  above: true,
  leaseTtlCeilingMs: true,
  windowAheadMs: true,
};

function resolveRestoreOptions(options: RestoreOptions): GrantedSince {
  const unknown = Object.keys(options ?? {}).find((name) => !Object.hasOwn(NAMES, name));
  if (unknown === "storage") {
    throw invalidOption(
      'restoreBackup has no option storage, because it always creates a directory for storage: "wal". Nodes that join the restored node can use "rocksdb"',
    );
  }
  if (unknown !== undefined) {
    throw invalidOption(
      `restoreBackup has no option ${unknown}. It has ${Object.keys(NAMES).join(", ")}`,
    );
  }
  const source = options?.archive === undefined ? "file" : "archive";
  for (const name of [source, "directory", "file"] as const) {
    const path = options?.[name];
    if (name === "file" && source === "archive" && path === undefined) continue;
    const paths = name === "archive" && Array.isArray(path) && path.length > 0 ? path : [path];
    if (paths.every((each) => typeof each === "string" && each !== "")) continue;
    throw invalidOption(`${name} is ${kindOf(path)}, but must be a path`);
  }
  if (options.until !== undefined && source === "file") {
    throw invalidOption("until needs archive, because a backup alone has only one point in time");
  }
  // An unset variable would restore the very mistake that the caller wants to leave out.
  if (Object.hasOwn(options, "until") && source === "archive") parsePoint("until", options.until);
  const { sequences, skip, above, leaseTtlCeilingMs = 300_000, windowAheadMs = 3_000 } = options;
  const { drill = false } = options;
  if (typeof drill !== "boolean") {
    throw invalidOption(`drill is ${kindOf(drill)}, but must be true or false`);
  }
  if (sequences === undefined && skip === undefined && !drill) {
    throw invalidOption(
      "a backup or an archive lacks the numbers that were allocated after it: pass sequences with the next value of each from your own records, or skip with more values than any can have allocated since, or both",
    );
  }
  const upTo = (name: string, value: number, through: number): number =>
    integerOption(name, value, { from: 1, through });
  return {
    list: sequences === undefined ? undefined : toList(sequences),
    ...(skip !== undefined && { skip: toSkip(skip) }),
    ...(above !== undefined && { above: checkU64("above", above) }),
    drill,
    allowSimilarKeys: options.allowSimilarKeys === true,
    leaseTtlCeiling: upTo("leaseTtlCeilingMs", leaseTtlCeilingMs, 365 * DAY_MS),
    windowAhead: upTo("windowAheadMs", windowAheadMs, HOUR_MS),
  };
}

function toSkip(skip: number | bigint): number {
  const value = typeof skip === "bigint" ? Number(skip) : skip;
  return integerOption("skip", value, { from: 0, through: Number.MAX_SAFE_INTEGER });
}

function toList(sequences: Readonly<Record<string, bigint>>): GrantedSince["list"] {
  // A Map or a promise has no entries here, and would silently count as an empty list.
  if (Object.prototype.toString.call(sequences) !== "[object Object]") {
    throw invalidOption("sequences must be a plain object, such as { invoices: 1043n }");
  }
  const lines = Object.entries(sequences).map(([key, next], at) => {
    const name = `sequences[${JSON.stringify(key.slice(0, 200))}]`;
    if (key === "" || !key.isWellFormed() || Buffer.byteLength(key) > KEY_BYTES_MAX) {
      throw invalidOption(`the key of ${name} must have 1 to ${KEY_BYTES_MAX} bytes of UTF-8`);
    }
    return { line: at + 1, key, next: checkU64(name, next) };
  });
  return { name: "sequences", sequences: lines };
}

function checkU64(name: string, value: unknown): bigint {
  if (typeof value === "bigint" && value >= 0n && value <= U64_MAX) return value;
  const found = typeof value === "bigint" ? value : kindOf(value);
  throw invalidOption(`${name} is ${found}, but must be a bigint from 0 to ${U64_MAX}`);
}

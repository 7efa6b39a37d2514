/** Writes a state to a file, and merges such a file into a single node, or into etcd. */

import { isoTime } from "../format.ts";
import { createHash, type Hash } from "node:crypto";
import { join } from "node:path";
import { EPOCH_ZERO } from "../base/epoch.ts";
import { OracleError } from "../base/errors.ts";
import { type CliError, usageError } from "../cli/io/exit-codes.ts";
import { inputName, isStream, readPieces } from "../cli/io/input-files.ts";
import { writeOutput } from "../cli/io/output-files.ts";
import type { MissingFlags } from "../cli/options/missing-options.ts";
import type { StatePlace } from "../cli/options/place.ts";
import type { LeaderCalls } from "../cli/remote/leader-calls.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { importIntoFileDirectory, readImportTarget } from "../oracle/drivers/file.ts";
import { copyBytes, type ExportHead, ExportReader, exportBytes } from "../oracle/portable.ts";
import type { OracleChange, OracleTables } from "../oracle/rules/state.ts";
import { isLogDirectory } from "../paxos/storage/directory.ts";
import { CopyLost, readLiveState } from "./backup.ts";
import { readGrantedSince } from "./plan.ts";
import { raiseBackup } from "./raise-backup.ts";
import type { Restored } from "./report.ts";
import { readOriginalInput } from "./rust/input.ts";
import { readReceipt } from "./rust/takeover-receipt.ts";
import { readOracle, type StoppedStateOptions, type StoredOracle } from "./state/stopped-node.ts";

/** @param file see `writeOutput` */
export async function exportState(
  place: StatePlace,
  file: string,
  options?: StoppedStateOptions,
): Promise<StoredOracle & { readonly bytes: number }> {
  const stored = await readPlace(place, options);
  return { ...stored, bytes: await writeOutput(file, exportBytes(stored.tables, Date.now())) };
}

/** How often a copy is begun again, after the leader has changed. */
const ATTEMPTS = 3;

export interface Backup {
  readonly head: ExportHead;
  readonly bytes: number;
  /** Of the whole file. */
  readonly sha256: string;
}

/** Writes the state of a running server or cluster. @param file see `writeOutput` */
export async function backUpState(calls: Pick<LeaderCalls, "call">, file: string): Promise<Backup> {
  for (let attempt = 1; ; attempt++) {
    const { head, chunks } = await readLiveState(calls);
    const hash = createHash("sha256");
    try {
      const bytes = await writeOutput(file, hashed(copyBytes(head, chunks), hash));
      return { head, bytes, sha256: hash.digest("hex") };
    } catch (error) {
      if (!(error instanceof CopyLost) || attempt === ATTEMPTS) throw error;
    }
  }
}

async function* hashed(pieces: AsyncIterable<Uint8Array>, hash: Hash): AsyncIterable<Uint8Array> {
  for await (const piece of pieces) {
    hash.update(piece);
    yield piece;
  }
}

async function readPlace(place: StatePlace, options?: StoppedStateOptions): Promise<StoredOracle> {
  if ("directory" in place) return readOracle(place.directory, options);
  const { readStoppedEtcd } = await import("./state/etcd.ts");
  const { tables } = await readStoppedEtcd(place.etcd);
  return { tables };
}

export interface Imported {
  /** Made to the state there. */
  readonly changes: readonly OracleChange[];
  /** Of a backup. */
  readonly restored?: Restored;
  /** Whether the epochs there may be below those that running clients remember. */
  readonly needsNewClients?: boolean;
}

/**
 * @param flags what the file lacks. Needed for a backup only.
 * @throws CliError for a backup without them. Nothing is changed then.
 */
export async function importState(
  place: StatePlace,
  file: string,
  flags?: MissingFlags,
): Promise<Imported> {
  if ("directory" in place) await refuseClusterNode(place.directory);
  if (file === "-" && flags?.sequences === "-")
    throw usageError("the file and --sequences cannot both be standard input: name a file for one");
  const isRaised = flags?.sequences !== undefined || flags?.skip !== undefined;
  const since = isRaised ? await readGrantedSince(flags) : undefined;
  const { tables, digest, backup } = await readImportable(file);
  if (since === undefined) {
    if (backup !== undefined) throw lacksNumbers(inputName(file), backup);
    if (flags?.above !== undefined)
      throw usageError("--above goes together with --sequences FILE or --skip N");
    return { changes: await merge(place, tables, digest) };
  }
  const target = await readTarget(place);
  const restoredAtMs = Date.now();
  const restored = raiseBackup(tables, target, since, restoredAtMs);
  const changes = await merge(place, tables, digest, restoredAtMs);
  return { changes, restored, needsNewClients: tables.fence === EPOCH_ZERO };
}

/** What `place` holds before an import; empty if it holds nothing. Changes nothing. */
async function readTarget(place: StatePlace): Promise<OracleTables> {
  if ("directory" in place) return readImportTarget(place);
  const { readEtcdTarget } = await import("./state/etcd.ts");
  return readEtcdTarget(place.etcd);
}

interface Importable {
  readonly tables: OracleTables;
  /** Identifies the contents. */
  readonly digest: string;
  /** Of a server that ran, and has granted more since. */
  readonly backup?: ExportHead;
}

/** Reads any file, or directory, that can be imported. A stream must be an export or a backup. */
export async function readImportable(file: string): Promise<Importable> {
  const isFile = !(await isStream(file));
  const old = isFile ? ((await readOriginalInput(file)) ?? (await readReceipt(file))) : undefined;
  if (old !== undefined) return { tables: old, digest: digestOf(old) };
  const { head, tables, digest } = await readExport(file, isFile);
  if (head.running !== undefined) return { tables, digest, backup: head };
  // commit 4bad028 can open the directory then: it cannot serve in epochs that were raised
  tables.change({ type: "fence", fence: EPOCH_ZERO });
  return { tables, digest };
}

function digestOf(tables: OracleTables): string {
  const hash = createHash("sha256");
  for (const piece of exportBytes(tables, 0)) hash.update(piece);
  return hash.digest("hex");
}

async function merge(
  place: StatePlace,
  tables: OracleTables,
  digest: string,
  restoredAtMs?: number,
): Promise<readonly OracleChange[]> {
  if ("directory" in place) return importIntoFileDirectory({ directory: place.directory }, tables);
  const { importIntoEtcd } = await import("./state/etcd.ts");
  return importIntoEtcd(place.etcd, tables, digest, restoredAtMs);
}

function lacksNumbers(file: string, { exportedAtMs }: ExportHead): CliError {
  return usageError(
    `${file} is a backup of a running server, and lacks what was granted after ${isoTime(exportedAtMs)}. ` +
      "Give --sequences FILE, with the next value of each sequence from your own records, " +
      "or --skip N, with more values than any sequence can have granted since; or both. Nothing was changed",
  );
}

/** What a node of a cluster holds is decided by the cluster. */
async function refuseClusterNode(directory: string): Promise<void> {
  if (!(await isLogDirectory(nodeDisk, directory))) return;
  throw usageError(
    `${directory} belongs to a node of a cluster (it has the file ${join(directory, "ENGINE")}): only the directory of a single node can be imported into. \`tsoracle serve paxos --move-from\` begins a cluster with that`,
  );
}

async function readExport(
  file: string,
  isFile: boolean,
): Promise<{
  readonly head: ExportHead;
  readonly tables: OracleTables;
  readonly digest: string;
}> {
  const reader = new ExportReader();
  const hash = createHash("sha256");
  try {
    await readPieces(file, (piece) => {
      hash.update(piece);
      reader.push(piece);
    });
    return { ...reader.finish(), digest: hash.digest("hex") };
  } catch (error) {
    if (error instanceof OracleError)
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `${inputName(file)} is not an exported state, or is damaged: ${error.detail}${isFile ? "" : ". Only a complete export or backup can be read from a pipe"}`,
        { cause: error },
      );
    throw error;
  }
}

/** Writes a backup of a whole application. The recovery code is loaded on first use. */

import type { CallLimits } from "../../client/limits.ts";
import { kindOf } from "../../lib/base/encoding/bytes.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import type { PaxosNode } from "../../paxos/node/node.ts";
import { encodeBackup } from "../../recovery/backup-file.ts";

/** The result of `node.backup`. */
export interface BackupResult {
  /** The last log entry that the backup includes. */
  readonly entry: number;
  /** The names of the machines in the backup. */
  readonly machines: readonly string[];
  /** The size of the file, in bytes. */
  readonly bytes: number;
  /** The SHA-256 hash of the file, in hex. */
  readonly sha256: string;
}

export const BACKUP_LIMITS: CallLimits = { deadlineMs: 600_000, signal: undefined };

/** Yields a backup file that includes everything that `log` has applied. */
export async function* readBackup(log: PaxosNode): AsyncIterable<Uint8Array> {
  yield* await openBackup(log, BACKUP_LIMITS);
}

export async function writeBackup(
  log: PaxosNode,
  file: string,
  limits: CallLimits,
): Promise<BackupResult> {
  if (typeof file !== "string" || file === "") {
    throw new OracleError("TSO_INVALID_ARGUMENT", `file is ${kindOf(file)}, but must be a path`);
  }
  const { writeApplicationBackup } = await import("../../recovery/backup.ts");
  const { writeNew } = await import("../../recovery/new-file.ts");
  const { head, ...written } = await writeApplicationBackup(
    await openBackup(log, limits),
    (chunks) => writeNew(file, chunks),
  ).catch(rethrowForApi);
  return { entry: head.running?.entry ?? 0, ...written };
}

async function openBackup(log: PaxosNode, limits: CallLimits): Promise<AsyncIterable<Uint8Array>> {
  // The operator must account for everything after this time, so it precedes the snapshot.
  const exportedAtMs = Date.now();
  const { slot: entry, chunks } = await log.snapshot(limits);
  return encodeBackup({ exportedAtMs, entry, clusterId: log.status().clusterId ?? "" }, chunks);
}

/** Converts an `ExitError`, with which the recovery code reports failures, to an `OracleError`. */
export function rethrowForApi(error: unknown): never {
  if (!(error instanceof ExitError)) throw error;
  const code = error.exitCode === EXIT.usage ? "TSO_INVALID_ARGUMENT" : "TSO_STORAGE";
  throw new OracleError(code, error.message, { cause: error });
}

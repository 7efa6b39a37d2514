/** Copies a point-in-time snapshot of a running oracle's state from its leader. */
import { createHash, type Hash, randomBytes } from "node:crypto";
import { EXIT, ExitError } from "../lib/base/exit-codes.ts";
import type { CopyStateRequest, CopyStateResponse } from "../lib/gen/tsoracle/node/v1/node.ts";
import { Status, statusName } from "../lib/grpc/core/status.ts";
import { copyBytes, type ExportHead } from "../oracle/portable.ts";
import { KEPT_MS } from "../server/listing/state-copies.ts";
import { isFileStart, StateFileReader } from "./backup-file.ts";
import { type Reporter, silentReporter } from "./reporter.ts";

const PART_CHANGES = 1_000;
/** The maximum number of attempts. A copy is restarted if the leader changes. */
const ATTEMPTS = 3;

export interface Backup {
  readonly head: ExportHead;
  readonly bytes: number;
  /** The SHA-256 hash of the entire file. */
  readonly sha256: string;
  /** The application's machines. Absent if the backup contains only the oracle. */
  readonly machines?: readonly string[];
}

/** Calls CopyState on the current leader, and returns its response or its final status. */
export type CopyState = (
  request: CopyStateRequest,
) => Promise<
  | { readonly type: "answer"; readonly value: CopyStateResponse }
  | { readonly type: "status"; readonly code: number; readonly details: string }
>;

/**
 * Writes a backup of a running server or cluster.
 * @param write returns the size in bytes. It may rethrow an error from `chunks` unchanged only if
 * it has left no output, because it may then be called again.
 */
export async function backUpState(
  copyState: CopyState,
  write: (chunks: AsyncIterable<Uint8Array>) => Promise<number>,
  reporter: Reporter = silentReporter,
): Promise<Backup> {
  for (let attempt = 1; ; attempt++) {
    const { head, chunks } = await readLiveState(copyState, reporter);
    try {
      if (head === undefined) return await writeApplicationBackup(chunks, write);
      const hash = createHash("sha256");
      const bytes = await write(hashChunks(copyBytes(head, chunks), hash));
      return { head, bytes, sha256: hash.digest("hex") };
    } catch (error) {
      if (!(error instanceof CopyLost) || attempt === ATTEMPTS) throw error;
    }
  }
}

/** Verifies the bytes of an application's backup file while it writes them. */
export async function writeApplicationBackup(
  file: AsyncIterable<Uint8Array>,
  write: (chunks: AsyncIterable<Uint8Array>) => Promise<number>,
): Promise<Required<Backup>> {
  const hash = createHash("sha256");
  const reader = new StateFileReader({ keepsMachines: false });
  async function* checked(): AsyncIterable<Uint8Array> {
    for await (const chunk of file) {
      reader.push(chunk);
      yield chunk;
    }
    reader.finish();
  }
  const bytes = await write(hashChunks(checked(), hash));
  const { head, application } = reader.finish();
  const machines = [...(application?.machines.keys() ?? [])];
  return { head, bytes, sha256: hash.digest("hex"), machines };
}

async function* hashChunks(
  chunks: AsyncIterable<Uint8Array>,
  hash: Hash,
): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) {
    hash.update(chunk);
    yield chunk;
  }
}

/** Thrown when the node that made the copy is gone or no longer leads. The backup then restarts. */
class CopyLost extends ExitError {}

interface LiveState {
  /** Undefined if the leader sends the backup file of a whole application. */
  readonly head: ExportHead | undefined;
  /** The chunks of an oracle snapshot, or that file. Iterating over them may throw `CopyLost`. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** @throws ExitError if there is no leader, or it cannot copy its state. */
async function readLiveState(copyState: CopyState, reporter: Reporter): Promise<LiveState> {
  const copy = randomBytes(8).readBigUInt64LE();
  const first = await fetchPart(copyState, copy, 0);
  async function* chunks(): AsyncIterable<Uint8Array> {
    const progress = reporter.progress("reading the state", "parts");
    // This is an estimate: it assumes that every part has `PART_CHANGES` sequences and leases.
    const parts = Math.ceil((first.sequences + first.leases) / PART_CHANGES);
    let answer = first;
    for (let part = 1; ; part++) {
      yield* answer.chunks;
      if (answer.isLast) break;
      progress.update(part, Math.max(part, parts));
      const requestedAt = performance.now();
      answer = await fetchPart(copyState, copy, part);
      // An old server silently truncates a copy if it stalls for `KEPT_MS`. The check is needed for
      // the backup that precedes its upgrade.
      if (answer.isLast && performance.now() - requestedAt >= KEPT_MS) {
        throw new CopyLost(
          EXIT.notApplied,
          `the leader took more than ${KEPT_MS / 1_000} s to send a part of its state, so the copy may be incomplete: retry the command`,
        );
      }
    }
    progress.end();
  }
  return { head: isFileStart(first.chunks[0]) ? undefined : buildHead(first), chunks: chunks() };
}

async function fetchPart(
  copyState: CopyState,
  copy: bigint,
  part: number,
): Promise<CopyStateResponse> {
  const reply = await copyState({ copy, part });
  if (reply.type === "answer") return reply.value;
  if (part > 0 && reply.code === Status.NOT_FOUND) {
    throw new CopyLost(
      EXIT.notApplied,
      `the leader changed during the backup, or the transfer stalled for more than ${KEPT_MS / 1_000} s: retry the command once the cluster is stable`,
    );
  }
  throw new ExitError(
    EXIT.notApplied,
    reply.code === Status.UNIMPLEMENTED
      ? `the leader does not support online backups (${reply.details}): upgrade it, or stop it and use \`tsoracle export\``
      : `the leader refused to copy its state: ${reply.details} (${statusName(reply.code)})`,
  );
}

function buildHead(answer: CopyStateResponse): ExportHead {
  const { atMs, highWaterMs, sequences, leases, entry, clusterId } = answer;
  return {
    exportedAtMs: Number(atMs),
    highWater: Number(highWaterMs),
    sequences,
    leases,
    running: { entry: entry === undefined ? undefined : Number(entry), clusterId },
  };
}

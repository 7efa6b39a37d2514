/** Copies the state of a running oracle from its leader, as of one moment. */
import { createHash, type Hash, randomBytes } from "node:crypto";
import { EXIT, ExitError } from "../base/exit-codes.ts";
import type { CopyStateRequest, CopyStateResponse } from "../gen/tsoracle/node/v1/node.ts";
import { Status, statusName } from "../grpc/core/status.ts";
import { copyBytes, type ExportHead } from "../oracle/portable.ts";
import { KEPT_MS } from "../server/listing/state-copies.ts";
import { type Reporter, silentReporter } from "./reporter.ts";

const PART_CHANGES = 1_000;
/** How often a copy is begun again, after the leader has changed. */
const ATTEMPTS = 3;

export interface Backup {
  readonly head: ExportHead;
  readonly bytes: number;
  /** Of the whole file. */
  readonly sha256: string;
}

/** Calls CopyState on the current leader, and returns its response or its final status. */
export type CopyState = (
  request: CopyStateRequest,
) => Promise<
  | { readonly type: "answer"; readonly value: CopyStateResponse }
  | { readonly type: "status"; readonly code: number; readonly details: string }
>;

/**
 * Writes the state of a running server or cluster.
 * @param write returns the size in bytes. It passes an error of `chunks` on only if it has left no
 * output, because it may then be called again.
 */
export async function backUpState(
  copyState: CopyState,
  write: (chunks: AsyncIterable<Uint8Array>) => Promise<number>,
  reporter: Reporter = silentReporter,
): Promise<Backup> {
  for (let attempt = 1; ; attempt++) {
    const { head, chunks } = await readLiveState(copyState, reporter);
    const hash = createHash("sha256");
    try {
      const bytes = await write(hashed(copyBytes(head, chunks), hash));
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

/** The node that made the copy is gone, or no longer leads. `backup` begins another copy then. */
class CopyLost extends ExitError {}

interface LiveState {
  readonly head: ExportHead;
  /** Of a snapshot of the oracle. @throws CopyLost */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** @throws ExitError if there is no leader, or it cannot copy its state. */
async function readLiveState(copyState: CopyState, reporter: Reporter): Promise<LiveState> {
  const copy = randomBytes(8).readBigUInt64LE();
  const first = await partOf(copyState, copy, 0);
  async function* chunks(): AsyncIterable<Uint8Array> {
    const progress = reporter.progress("reading the state", "parts");
    // an estimate: parts have the same number of sequences and leases, as long as there are any
    const parts = Math.ceil((first.sequences + first.leases) / PART_CHANGES);
    let answer = first;
    for (let part = 1; ; part++) {
      yield* answer.chunks;
      if (answer.isLast) break;
      progress.update(part, Math.max(part, parts));
      const askedAt = performance.now();
      answer = await partOf(copyState, copy, part);
      // servers of earlier releases end a copy early, without an error, if they stall for that long
      if (answer.isLast && performance.now() - askedAt >= KEPT_MS)
        throw new CopyLost(
          EXIT.notApplied,
          `the leader took more than ${KEPT_MS / 1_000} s for a part of its state, which may be incomplete: repeat the command`,
        );
    }
    progress.end();
  }
  return { head: headOf(first), chunks: chunks() };
}

async function partOf(
  copyState: CopyState,
  copy: bigint,
  part: number,
): Promise<CopyStateResponse> {
  const reply = await copyState({ copy, part });
  if (reply.type === "answer") return reply.value;
  if (part > 0 && reply.code === Status.NOT_FOUND)
    throw new CopyLost(
      EXIT.notApplied,
      `the leader changed while its state was read, or the reading paused for more than ${KEPT_MS / 1_000} s: repeat the command once the cluster is stable`,
    );
  throw new ExitError(
    EXIT.notApplied,
    reply.code === Status.UNIMPLEMENTED
      ? `the leader cannot copy its state while it runs (${reply.details}): update it, or stop it and use \`tsoracle export\``
      : `the leader refuses to copy its state: ${reply.details} (${statusName(reply.code)})`,
  );
}

function headOf(answer: CopyStateResponse): ExportHead {
  const { atMs, highWaterMs, sequences, leases, entry, clusterId } = answer;
  return {
    exportedAtMs: Number(atMs),
    highWater: Number(highWaterMs),
    sequences,
    leases,
    running: { entry: entry === undefined ? undefined : Number(entry), clusterId },
  };
}

/** Reads the state of a running oracle from its leader, as of one moment. */
import { randomBytes } from "node:crypto";
import { CliError, EXIT } from "../cli/io/exit-codes.ts";
import { Progress } from "../cli/io/progress.ts";
import type { LeaderCalls } from "../cli/remote/leader-calls.ts";
import { NODE_METHODS } from "../cli/remote/node-caller.ts";
import type { CopyStateResponse } from "../gen/tsoracle/node/v1/node.ts";
import { Status, statusName } from "../grpc/core/status.ts";
import type { ExportHead } from "../oracle/portable.ts";
import { KEPT_MS } from "../server/listing/state-copies.ts";

const PART_CHANGES = 1_000;

/** The node that made the copy is gone, or no longer leads. `backup` begins another copy then. */
export class CopyLost extends CliError {}

export interface LiveState {
  readonly head: ExportHead;
  /** Of a snapshot of the oracle. @throws CopyLost */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** @throws CliError if there is no leader, or it cannot copy its state. */
export async function readLiveState(calls: Pick<LeaderCalls, "call">): Promise<LiveState> {
  const copy = randomBytes(8).readBigUInt64LE();
  const first = await partOf(calls, copy, 0);
  async function* chunks(): AsyncIterable<Uint8Array> {
    const progress = new Progress("reading the state", "parts");
    // an estimate: parts have the same number of sequences and leases, as long as there are any
    const parts = Math.ceil((first.sequences + first.leases) / PART_CHANGES);
    let answer = first;
    for (let part = 1; ; part++) {
      yield* answer.chunks;
      if (answer.isLast) break;
      progress.update(part, Math.max(part, parts));
      const askedAt = performance.now();
      answer = await partOf(calls, copy, part);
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
  calls: Pick<LeaderCalls, "call">,
  copy: bigint,
  part: number,
): Promise<CopyStateResponse> {
  const reply = await calls.call(NODE_METHODS.copyState, { copy, part });
  if (reply.type === "value") return reply.value;
  if (part > 0 && reply.code === Status.NOT_FOUND)
    throw new CopyLost(
      EXIT.notApplied,
      `the leader changed while its state was read, or the reading paused for more than ${KEPT_MS / 1_000} s: repeat the command once the cluster is stable`,
    );
  throw new CliError(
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

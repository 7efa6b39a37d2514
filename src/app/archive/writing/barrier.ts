/** The barriers with which an archiver learns that its node has every acknowledged command. */
import { OracleError } from "../../../lib/base/errors.ts";
import { NotReady } from "../../../machine/tables/indexes.ts";
import type { PaxosNode } from "../../../paxos/node/node.ts";
import type { Reads } from "../../calls/reads.ts";

export interface BarrierParts {
  readonly log: Pick<PaxosNode, "status">;
  readonly reads: Reads;
  /** Aborted when the node begins to close. */
  readonly finishing: AbortSignal;
}

/** The wait for a quorum while no leader is known, or the node is closing, in ms. */
export const BARRIER_MS = 1_000;
/** The wait under a known leader, in ms. A new barrier would be as slow as the one in flight. */
const SLOW_BARRIER_MS = 30_000;

/**
 * Calls `read` once the state is current.
 * @throws OracleError TSO_NO_LEADER, or what `read` throws
 */
export async function readAfterBarrier<T>(parts: BarrierParts, read: () => T): Promise<T> {
  const { log, reads, finishing } = parts;
  if (log.status().leader !== undefined) {
    try {
      return await reads.startLoop(read, { deadlineMs: SLOW_BARRIER_MS, signal: finishing });
    } catch (error) {
      if (!finishing.aborted) throw error;
    }
  }
  return reads.startLoop(read, { deadlineMs: BARRIER_MS, signal: undefined });
}

/** Whether a read has only run out of time. */
export function isLate(error: unknown): boolean {
  if (error instanceof NotReady) return true;
  return error instanceof OracleError && ["TSO_NO_LEADER", "TSO_DEADLINE"].includes(error.code);
}

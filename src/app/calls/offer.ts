/** The form in which a node sends calls to the leader. */
import type { Batch, SessionId } from "../../machine/entries.ts";

/** A batch, with what the leader needs to limit its running time. */
export interface Offer {
  readonly batch: Batch;
  /** The longest time limit among the calls. */
  readonly deadlineMs: number;
  /** Whether an earlier leader received a call, which may be why it no longer leads. */
  readonly isResent: boolean;
}

/**
 * Returns an offer without calls, which lets the leader discard the results up to the serial
 * `through`.
 */
export function createAcknowledgement(session: SessionId, through: number): Offer {
  const batch = { session, waitingFrom: through + 1, after: 0, calls: [] };
  return { batch, deadlineMs: 0, isResent: false };
}

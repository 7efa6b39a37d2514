/** The rules that make a call take effect exactly once. */
import { bytes, oneOf, optional, record, text, union } from "../../lib/base/encoding/shape.ts";
import type { Batch, SessionId } from "../entries.ts";

/** The codes that a command can fail with. */
export const FAILURE_CODES = [
  "TSO_COMMAND_REFUSED",
  "TSO_COMMAND_FAILED",
  "TSO_NOT_ACTIVE",
  "TSO_LIMIT_REACHED",
] as const;

/**
 * The codes that a stored result can have, which are stored by their index. Only a client session
 * is refused for lack of room.
 */
const STORED_CODES = [
  ...FAILURE_CODES,
  "TSO_OVERLOADED",
  "TSO_CLAIM_DIFFERS",
  "TSO_CLAIM_FORGOTTEN",
] as const;

export interface Failure {
  readonly type: "failed";
  readonly code: (typeof STORED_CODES)[number];
  readonly detail: string;
  /** The encoded options of `tx.refuse`. */
  readonly refusal?: Uint8Array | undefined;
}

export type CallResult = { readonly type: "returned"; readonly value: Uint8Array } | Failure;

const plain = { code: oneOf(STORED_CODES), detail: text };
const plainShape = record(plain);
const refusalShape = record<Omit<Failure, "type">>({ ...plain, refusal: optional(bytes) });

/**
 * The stored form of a failure. `refusal` is omitted where possible, because snapshots of format 1
 * do not have it.
 */
const failureShape: typeof refusalShape = {
  write: (failure) => (failure.refusal === undefined ? plainShape : refusalShape).write(failure),
  read: (raw) => (Array.isArray(raw) && raw.length === 2 ? plainShape : refusalShape).read(raw),
};

export const resultShape = union<CallResult, "type">("type", {
  returned: [1, record({ value: bytes })],
  failed: [2, failureShape],
});

/** The calls of one caller: the latest start of a node, or a client. */
export interface CallSession {
  readonly id: SessionId;
  /** The serial of the last call that took effect. */
  applied: number;
  /** The results that the node may still be waiting for, by ascending serial. */
  results: Map<number, CallResult>;
}

/**
 * Returns a node's session, and opens it if necessary. Returns undefined for a process that a later
 * one has replaced.
 */
export function openSession(
  sessions: Map<string, CallSession>,
  id: SessionId,
): CallSession | undefined {
  const known = sessions.get(id.disk);
  if (known !== undefined && id.boot <= known.id.boot) {
    return id.boot === known.id.boot && id.nonce === known.id.nonce ? known : undefined;
  }
  const session = { id, applied: 0, results: new Map() };
  sessions.set(id.disk, session);
  return session;
}

/**
 * Returns the session of a batch that may run. A call runs only after every earlier call that its
 * node is still waiting for, so a batch that has overtaken another one is ignored.
 */
export function admitBatch(
  sessions: Map<string, CallSession>,
  batch: Batch,
): CallSession | undefined {
  const session = openSession(sessions, batch.session);
  return session === undefined || batch.after > session.applied ? undefined : session;
}

/** Advances the session to a call. Returns false for a duplicate, or if a later call has run. */
export function admitCall(session: Pick<CallSession, "applied">, serial: number): boolean {
  if (serial <= session.applied) return false;
  session.applied = serial;
  return true;
}

export function dropResults(session: CallSession, waitingFrom: number): void {
  const { results } = session;
  for (const serial of results.keys()) {
    if (serial >= waitingFrom) break;
    results.delete(serial);
  }
  // A new map keeps its table out of the old generation, as in `TransientMap`.
  if (results.size === 0) session.results = new Map();
}

/** Whether a result refuses the repeat of a claim. Only the formats of claims have these codes. */
export function isClaimFailure(result: CallResult): boolean {
  if (result.type === "returned") return false;
  return result.code === "TSO_CLAIM_DIFFERS" || result.code === "TSO_CLAIM_FORGOTTEN";
}

export function sizeOfResult(result: CallResult): number {
  return result.type === "returned"
    ? result.value.length
    : result.detail.length + (result.refusal?.length ?? 0);
}

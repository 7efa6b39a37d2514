/** The changes that one round makes to the client sessions. Only the leader checks their bounds. */

import { decodeValue, encodeValue } from "../encoding/values.ts";
import type { Batch } from "../entries.ts";
import type { CallResult, Failure } from "./call-sessions.ts";
import {
  type ClientChanges,
  type ClientSessions,
  clientIdOf,
  createClientId,
  measureResult,
  SESSION_BYTES,
} from "./client-sessions.ts";

/**
 * The built-in command with which a node opens or ends client sessions. Opening returns the ID. A
 * session belongs to its user, because results can be confidential. Opening ignores
 * `maxStateBytes`, so that a client can still delete rows.
 */
export const SESSION_COMMAND = "#session";

export type SessionInput =
  | { readonly type: "open"; readonly clusterId: string; readonly user: string }
  | { readonly type: "end"; readonly ids: readonly string[] };

export function encodeSessionInput(input: SessionInput): Uint8Array {
  return new Uint8Array(encodeValue(`the input of ${SESSION_COMMAND}`, input));
}

/** The size of undelivered results at which a session runs no further call. */
export const HELD_BYTES_MAX = 1024 * 1024;

const MIB = 1024 * 1024;
/** The share of a user's room up to which sessions can be opened. The rest is for their calls. */
const OPENING_SHARE = 3 / 4;

/** Returns the memory for the client sessions of one machine, in bytes. */
export function findClientRoom(maxStateBytes: number): number {
  return Math.min(Math.max(MIB, Math.floor(maxStateBytes / 8)), 256 * MIB);
}

/** A session as the calls of this round have left it. */
export interface DraftSession {
  readonly user: string;
  applied: number;
  /** The size of the results that its client is still waiting for. */
  heldBytes: number;
}

export type Admission =
  | { readonly status: "admitted" }
  /** The client must first receive the results that it has. */
  | { readonly status: "postponed" }
  | { readonly status: "refused"; readonly failure: Failure };

export class ClientDraft {
  readonly #stored: ClientSessions;
  readonly #roomBytes: number;
  readonly #sessions = new Map<string, DraftSession>();
  readonly #growthByUser = new Map<string, number>();
  #growth = 0;
  readonly #opened: { id: string; user: string }[] = [];
  readonly #ended: string[] = [];

  constructor(stored: ClientSessions, roomBytes: number) {
    this.#stored = stored;
    this.#roomBytes = roomBytes;
  }

  /**
   * Returns the session of a batch, or undefined if the session has ended. Opening it here would
   * let a delayed copy of a batch run again.
   */
  admitBatch({
    session: sessionId,
    waitingFrom,
  }: Pick<Batch, "session" | "waitingFrom">): DraftSession | undefined {
    const id = clientIdOf(sessionId);
    const known = this.#sessions.get(id);
    if (known !== undefined) return known;
    const stored = this.#stored.get(id);
    if (stored === undefined) return undefined;
    const session = { user: stored.user, applied: stored.applied, heldBytes: 0 };
    for (const [serial, result] of stored.results) {
      if (serial >= waitingFrom) session.heldBytes += measureResult(result);
      else this.#count(stored.user, -measureResult(result));
    }
    this.#sessions.set(id, session);
    return session;
  }

  /**
   * Decides whether a call may run. A refusal is a result too, so a user without room gets only one
   * at a time in each session.
   */
  admitCall({ user, heldBytes }: DraftSession): Admission {
    if (heldBytes >= HELD_BYTES_MAX) return { status: "postponed" };
    const failure = this.#findLackOfRoom(user, 1);
    if (failure === undefined) return { status: "admitted" };
    return heldBytes > 0 ? { status: "postponed" } : { status: "refused", failure };
  }

  onResult(session: DraftSession, result: CallResult): void {
    session.heldBytes += measureResult(result);
    this.#count(session.user, measureResult(result));
  }

  /** Runs `SESSION_COMMAND`. It ignores `maxStateBytes`, so that a client can still delete rows. */
  run(encoded: Uint8Array, timestamp: bigint): CallResult {
    const input = decodeValue(encoded) as SessionInput;
    if (input.type === "end") {
      this.#ended.push(...input.ids);
      return toResult(undefined);
    }
    const { clusterId, user } = input;
    const failure = this.#findLackOfRoom(user, OPENING_SHARE);
    if (failure !== undefined) return failure;
    const id = createClientId(clusterId, timestamp);
    this.#opened.push({ id, user });
    this.#count(user, SESSION_BYTES);
    return toResult(id);
  }

  /** Returns the sessions that the round opens and ends, or undefined if there are none. */
  finish(): ClientChanges | undefined {
    if (this.#opened.length + this.#ended.length === 0) return undefined;
    return { opened: this.#opened, ended: this.#ended };
  }

  /**
   * Returns a failure if the user has no room. A user may take half of what the others leave, so
   * there is always room for another one.
   */
  #findLackOfRoom(user: string, usable: number): Failure | undefined {
    const own = this.#stored.bytesOf(user) + (this.#growthByUser.get(user) ?? 0);
    const others = this.#stored.bytes + this.#growth - own;
    const share = Math.max(0, Math.floor((usable * (this.#roomBytes - others)) / 2));
    if (own < share) return undefined;
    const detail = `the sessions and waiting results of this user's clients take ${own} bytes, and the limit is ${share}. Share one client, and close it. An unused session ends after ten minutes`;
    return { type: "failed", code: "TSO_OVERLOADED", detail };
  }

  #count(user: string, growth: number): void {
    this.#growthByUser.set(user, (this.#growthByUser.get(user) ?? 0) + growth);
    this.#growth += growth;
  }
}

function toResult(value: string | undefined): CallResult {
  return { type: "returned", value: new Uint8Array(encodeValue("a session", value)) };
}

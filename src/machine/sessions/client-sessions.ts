/**
 * The sessions of callers without a disk. Only the log opens and ends one, and a batch never does.
 */
import type { SessionId } from "../entries.ts";
import { type CallResult, type CallSession, sizeOfResult } from "./call-sessions.ts";

export interface ClientSession extends CallSession {
  /** The user who opened the session, or an empty string if there were no access rules. */
  readonly user: string;
}

/** The sessions that a round opens and ends, after its calls. */
export interface ClientChanges {
  readonly opened: readonly { readonly id: string; readonly user: string }[];
  readonly ended: readonly string[];
}

/** The approximate heap of a session without results. */
export const SESSION_BYTES = 450;
/** The approximate heap of a result, without its value. */
const RESULT_BYTES = 250;

/** The prefix of a client session's ID. No storage ID begins with it. */
const CLIENT_MARK = "#";

/**
 * Returns the ID of a new client session. The timestamp keeps an ID from being used again. A
 * restore creates a new cluster, whose state can have the effects of calls that its sessions lack,
 * so it accepts only IDs with its own prefix.
 */
export function createClientId(clusterId: string, timestamp: bigint): string {
  return `${toClientPrefix(clusterId)}${timestamp}`;
}

export function toClientPrefix(clusterId: string): string {
  return `${CLIENT_MARK}${clusterId}/`;
}

export function toSessionId(id: string): SessionId {
  return { disk: id, boot: 0, nonce: 0 };
}

/** Returns the ID of a client session. This is the inverse of `toSessionId`. */
export function clientIdOf({ disk }: SessionId): string {
  return disk;
}

export function isClient({ disk }: SessionId): boolean {
  return disk.startsWith(CLIENT_MARK);
}

export function measureResult(result: CallResult): number {
  return RESULT_BYTES + sizeOfResult(result);
}

export class ClientSessions {
  /** The sessions by ID, in the order of opening. */
  readonly #sessions = new Map<string, ClientSession>();
  readonly #bytesByUser = new Map<string, number>();
  #bytes = 0;

  get size(): number {
    return this.#sessions.size;
  }

  /** The estimated memory of all sessions and their results. */
  get bytes(): number {
    return this.#bytes;
  }

  bytesOf(user: string): number {
    return this.#bytesByUser.get(user) ?? 0;
  }

  get(id: string): ClientSession | undefined {
    return this.#sessions.get(id);
  }

  values(): IterableIterator<ClientSession> {
    return this.#sessions.values();
  }

  apply({ opened, ended }: ClientChanges): void {
    for (const { id, user } of opened) this.open(id, user);
    for (const id of ended) this.#end(id);
  }

  open(id: string, user: string, applied = 0): ClientSession {
    const session = { id: toSessionId(id), user, applied, results: new Map() };
    this.#sessions.set(id, session);
    this.#count(user, SESSION_BYTES);
    return session;
  }

  addResult(session: ClientSession, serial: number, result: CallResult): void {
    session.results.set(serial, result);
    this.#count(session.user, measureResult(result));
  }

  dropResults({ user, results }: ClientSession, waitingFrom: number): void {
    let bytes = 0;
    for (const [serial, result] of results) {
      if (serial >= waitingFrom) break;
      results.delete(serial);
      bytes += measureResult(result);
    }
    this.#count(user, -bytes);
  }

  clone(): ClientSessions {
    const copy = new ClientSessions();
    for (const { id, user, applied, results } of this.#sessions.values()) {
      const session = copy.open(clientIdOf(id), user, applied);
      for (const [serial, result] of results) copy.addResult(session, serial, result);
    }
    return copy;
  }

  #end(id: string): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    this.dropResults(session, Number.POSITIVE_INFINITY);
    this.#sessions.delete(id);
    this.#count(session.user, -SESSION_BYTES);
  }

  #count(user: string, growth: number): void {
    const bytes = this.bytesOf(user) + growth;
    if (bytes === 0) this.#bytesByUser.delete(user);
    else this.#bytesByUser.set(user, bytes);
    this.#bytes += growth;
  }
}

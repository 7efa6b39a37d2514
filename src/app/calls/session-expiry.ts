/**
 * Finds the client sessions that are no longer used. Every node watches them, so that leader
 * changes do not prolong their life. Only the log ends one, so no replica depends on its own clock.
 */
import { type ClientSessions, clientIdOf } from "../../machine/sessions/client-sessions.ts";

/**
 * The interval between scans. Upkeeps are counted instead of time, so that a suspended node does
 * not find all sessions idle.
 */
const UPKEEPS_PER_SCAN = 60;
/** The number of scans after which an idle session ends. They take ten minutes. */
const IDLE_SCANS = 10;
/** The number of session IDs that fit into the input of one call. */
const IDS_PER_CALL = 2_000;

interface Seen {
  readonly applied: number;
  readonly idleScans: number;
}

export class SessionExpiry {
  #seen = new Map<string, Seen>();
  #upkeeps = 0;

  /** Returns the IDs of the sessions that should end, in groups. */
  runUpkeep(clients: ClientSessions): readonly (readonly string[])[] {
    this.#upkeeps += 1;
    if (this.#upkeeps % UPKEEPS_PER_SCAN !== 0) return [];
    const seen = new Map<string, Seen>();
    const groups: string[][] = [];
    for (const { id: session, applied } of clients.values()) {
      const id = clientIdOf(session);
      const before = this.#seen.get(id);
      const idleScans = before?.applied === applied ? before.idleScans + 1 : 0;
      seen.set(id, { applied, idleScans });
      if (idleScans < IDLE_SCANS) continue;
      const group = groups.at(-1);
      if (group === undefined || group.length === IDS_PER_CALL) groups.push([id]);
      else group.push(id);
    }
    this.#seen = seen;
    return groups;
  }
}

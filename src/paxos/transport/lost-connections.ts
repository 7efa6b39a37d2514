/**
 * Decides when the end of a connection means that a peer's process has died (rule E6), so that its
 * followers can elect another leader without waiting for an election timeout.
 */

import type { NodeId } from "../../lib/base/ids.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { ProcessIdentity } from "./peer-sessions.ts";

/**
 * How a control stream ended:
 * - `bye`: one end closed it intentionally.
 * - `given-up`: this node closed it, because the peer was silent or violated the protocol. The
 *   process may still be running.
 * - `broken`: the other end disappeared without a `bye`.
 * - `unused`: like `broken`, but the peer had sent only its hello. It may have abandoned the
 *   attempt because the reply was late.
 */
export type Ending = "bye" | "given-up" | "broken" | "unused";

export interface LostConnectionsContext {
  readonly timers: PeerTimers;
  /** The time that a process has to reconnect before it is considered dead, in milliseconds. */
  readonly probeMs: number;
  /** Reconnects to the node immediately, instead of after the usual pause. */
  readonly reconnect: (node: NodeId) => void;
  /** Reports that the process with this boot count is dead. */
  readonly lost: (node: NodeId, boot: number) => void;
}

/**
 * The control streams to and from one process. The session lasts as long as one of them is open.
 */
interface ControlSession {
  readonly node: NodeId;
  readonly boot: number;
  readonly streams: Set<object>;
  /** Whether a stream has ended as `broken` since the last one was opened. */
  hasBroken: boolean;
  /** Set while the process is suspected to be dead. */
  cancelProbe: (() => void) | undefined;
}

export class LostConnections {
  readonly #context: LostConnectionsContext;
  /** Keyed by disk, as in `PeerSessions`, because a process replaces another only on the same disk. */
  readonly #byDisk = new Map<string, ControlSession>();

  constructor(context: LostConnectionsContext) {
    this.#context = context;
  }

  /** Records that this process was admitted on any lane. */
  seen(claim: ProcessIdentity): void {
    const known = this.#byDisk.get(diskOf(claim));
    if (known === undefined) return;
    if (known.boot === claim.boot) this.#stopProbe(known);
    else this.#reportLost(known); // a later process uses its disk, so it has exited
  }

  /** Records that a control stream was opened in either direction. Call it after `seen`. */
  opened(stream: object, claim: ProcessIdentity): void {
    const session = this.#byDisk.get(diskOf(claim)) ?? {
      node: claim.node,
      boot: claim.boot,
      streams: new Set(),
      hasBroken: false,
      cancelProbe: undefined,
    };
    this.#byDisk.set(diskOf(claim), session);
    session.streams.add(stream);
    session.hasBroken = false;
  }

  /** Call this as soon as it is known how a control stream ends. */
  closed(stream: object, claim: ProcessIdentity, ending: Ending): void {
    const session = this.#byDisk.get(diskOf(claim));
    if (session === undefined || !session.streams.delete(stream)) return;
    if (ending === "broken") session.hasBroken = true;
    if (session.streams.size > 0) return;
    if (ending === "bye" || ending === "given-up" || !session.hasBroken) {
      this.#byDisk.delete(diskOf(claim));
      return;
    }
    session.cancelProbe = this.#context.timers.after(this.#context.probeMs, () =>
      this.#reportLost(session),
    );
    this.#context.reconnect(claim.node);
  }

  /** Records that no process listens at the node's address, which confirms a suspected death. */
  refused(node: NodeId): void {
    for (const session of [...this.#byDisk.values()]) {
      if (session.node === node && session.cancelProbe !== undefined) this.#reportLost(session);
    }
  }

  /** Forgets the node's known processes, so that none of them is reported as lost. */
  forget(node: NodeId): void {
    for (const session of [...this.#byDisk.values()]) {
      if (session.node === node) this.#drop(session);
    }
  }

  close(): void {
    for (const session of [...this.#byDisk.values()]) this.#drop(session);
  }

  #reportLost(session: ControlSession): void {
    this.#drop(session);
    this.#context.lost(session.node, session.boot);
  }

  #drop(session: ControlSession): void {
    this.#stopProbe(session);
    for (const [disk, each] of this.#byDisk) if (each === session) this.#byDisk.delete(disk);
  }

  #stopProbe(session: ControlSession): void {
    session.cancelProbe?.();
    session.cancelProbe = undefined;
  }
}

function diskOf({ node, storageId }: ProcessIdentity): string {
  return `${node} ${storageId}`;
}

/**
 * Decides when the end of a connection means that a peer's process has died (rule E6), so that its
 * followers can elect another leader without an election timeout.
 */

import type { NodeId } from "../../base/ids.ts";
import type { PeerTimers } from "../../timers.ts";
import type { ProcessIdentity } from "./sessions.ts";

/**
 * How a control stream ended. `bye`: one end closed it on purpose. `given-up`: this node closed it,
 * because the peer was silent or broke the protocol; the process may still run. `broken`: the other
 * end disappeared without a `bye`. `unused`: so did a peer that had sent nothing but its hello; it
 * may have given up the attempt because the answer was late.
 */
export type Ending = "bye" | "given-up" | "broken" | "unused";

export interface LostConnectionsContext {
  readonly timers: PeerTimers;
  /** Time for a process to connect again before it counts as dead, ms. */
  readonly probeMs: number;
  /** Connects to that node now, instead of after the usual pause. */
  readonly reconnect: (node: NodeId) => void;
  /** The process with this boot count is dead. */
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
  /** Present while the process is suspected to be dead. */
  cancelProbe: (() => void) | undefined;
}

export class LostConnections {
  readonly #context: LostConnectionsContext;
  /** By disk, as in `Sessions`: a later process replaces an earlier one only on the same disk. */
  readonly #byDisk = new Map<string, ControlSession>();

  constructor(context: LostConnectionsContext) {
    this.#context = context;
  }

  /** This process was admitted, on any lane. */
  seen(claim: ProcessIdentity): void {
    const known = this.#byDisk.get(diskOf(claim));
    if (known === undefined) return;
    if (known.boot === claim.boot) this.#stopProbe(known);
    else this.#reportLost(known); // a later process runs on its disk, so it has ended
  }

  /** A control stream was opened, in either direction, after `seen`. */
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

  /** To be called as soon as it is known how a control stream ends. */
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

  /** No process listens at this node's address, so a suspected one is dead. */
  refused(node: NodeId): void {
    for (const session of [...this.#byDisk.values()])
      if (session.node === node && session.cancelProbe !== undefined) this.#reportLost(session);
  }

  /** Reports none of this node's known processes as lost. */
  forget(node: NodeId): void {
    for (const session of [...this.#byDisk.values()])
      if (session.node === node) this.#drop(session);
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

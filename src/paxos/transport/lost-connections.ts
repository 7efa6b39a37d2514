/**
 * Decides when the end of a connection means that a peer's process has died (rule E6), so that its
 * followers can elect another leader without waiting for an election timeout.
 */

import type { NodeId } from "../../lib/base/ids.ts";
import type { PeerTimers } from "../../lib/platform/timers.ts";
import type { ProcessIdentity } from "./known-processes.ts";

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

/** The control streams to and from one process, which is connected while one of them is open. */
interface ControlStreams {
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
  /** Keyed by disk, because a process replaces another only on the same disk. */
  readonly #byDisk = new Map<string, ControlStreams>();

  constructor(context: LostConnectionsContext) {
    this.#context = context;
  }

  /** Records that this process was admitted on any lane. */
  seen(identity: ProcessIdentity): void {
    const known = this.#byDisk.get(diskOf(identity));
    if (known === undefined) return;
    if (known.boot === identity.boot) this.#stopProbe(known);
    else this.#reportLost(known); // a later process uses its disk, so it has exited
  }

  /** Records that a control stream was opened in either direction. Call it after `seen`. */
  opened(stream: object, identity: ProcessIdentity): void {
    const control = this.#byDisk.get(diskOf(identity)) ?? {
      node: identity.node,
      boot: identity.boot,
      streams: new Set(),
      hasBroken: false,
      cancelProbe: undefined,
    };
    this.#byDisk.set(diskOf(identity), control);
    control.streams.add(stream);
    control.hasBroken = false;
  }

  /** Call this as soon as it is known how a control stream ends. */
  closed(stream: object, identity: ProcessIdentity, ending: Ending): void {
    const control = this.#byDisk.get(diskOf(identity));
    if (control === undefined || !control.streams.delete(stream)) return;
    if (ending === "broken") control.hasBroken = true;
    if (control.streams.size > 0) return;
    if (ending === "bye" || ending === "given-up" || !control.hasBroken) {
      this.#byDisk.delete(diskOf(identity));
      return;
    }
    control.cancelProbe = this.#context.timers.after(this.#context.probeMs, () =>
      this.#reportLost(control),
    );
    this.#context.reconnect(identity.node);
  }

  /** Records that no process listens at the node's address, which confirms a suspected death. */
  refused(node: NodeId): void {
    for (const control of [...this.#byDisk.values()]) {
      if (control.node === node && control.cancelProbe !== undefined) this.#reportLost(control);
    }
  }

  /** Forgets the node's known processes, so that none of them is reported as lost. */
  forget(node: NodeId): void {
    for (const control of [...this.#byDisk.values()]) {
      if (control.node === node) this.#drop(control);
    }
  }

  close(): void {
    for (const control of [...this.#byDisk.values()]) this.#drop(control);
  }

  #reportLost(control: ControlStreams): void {
    this.#drop(control);
    this.#context.lost(control.node, control.boot);
  }

  #drop(control: ControlStreams): void {
    this.#stopProbe(control);
    for (const [disk, each] of this.#byDisk) if (each === control) this.#byDisk.delete(disk);
  }

  #stopProbe(control: ControlStreams): void {
    control.cancelProbe?.();
    control.cancelProbe = undefined;
  }
}

function diskOf({ node, storageId }: ProcessIdentity): string {
  return `${node} ${storageId}`;
}

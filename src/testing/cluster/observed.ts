/**
 * The observers of a simulated cluster. They see and check the state of all nodes, and do not
 * influence the run.
 */
import { inThisRelease, shareClass } from "../../lib/base/copies.ts";
import type { NodeId, Slot } from "../../lib/base/ids.ts";
import type { Ballot } from "../../paxos/core/model/ballot.ts";
import type { RequestNumber } from "../../paxos/core/model/effects.ts";
import type { Entry } from "../../paxos/core/model/entry.ts";
import type { Image } from "../../paxos/core/model/image.ts";
import type { DiskClaims } from "../../paxos/core/model/messages.ts";
import type { ReplicaView } from "../../paxos/core/replica.ts";
import type { PeerState } from "../../paxos/core/role-state.ts";
import type { Actions } from "../../paxos/turn/actions.ts";

/** The durable state of a node, which would survive a power cut at this moment. */
export interface ObservedDisk {
  readonly image: Image;
  /** @returns undefined for a compacted entry, or one after the end of the log */
  entry(at: Slot): Entry | undefined;
}

/** What a leader has counted, and what its peers have claimed about their disks (rule I3). */
export interface ObservedVotes {
  readonly role:
    | { readonly type: "follower" | "candidate" }
    | {
        readonly type: "leader";
        readonly ballot: Ballot;
        readonly peers: ReadonlyMap<NodeId, { readonly id: NodeId; state: PeerState; match: Slot }>;
      };
  readonly claims: ReadonlyMap<NodeId, DiskClaims>;
}

/** The part of a `Turn` that observers use, and the only part that their tests need to provide. */
export interface ObservedTurn {
  readonly appliedThrough: Slot;
  readonly replica: {
    inspect(): ReplicaView;
    cachedEntry(at: Slot): Entry | undefined;
    readonly state: ObservedVotes;
  };
}

/** A process of a node, from startup to exit. */
export interface ObservedProcess {
  readonly node: NodeId;
  readonly storageId: string;
  readonly boot: number;
  readonly turn: ObservedTurn;
  readonly disk: ObservedDisk;
}

/**
 * Called by the simulator in the order of events. A method can end the run by throwing, preferably
 * a `Violation`.
 */
export interface ClusterObserver {
  started(process: ObservedProcess): void;
  /**
   * Called after a turn has run, before any of its `actions` is executed. `disk` is unchanged since
   * the turn.
   */
  turned(process: ObservedProcess, actions: Actions): void;
  /** A write has changed the disk. The process may have crashed before it was notified. */
  written(process: ObservedProcess): void;
  /** The machine is about to apply a command. */
  applied(process: ObservedProcess, at: Slot, payload: Uint8Array): void;
  /** A turn is about to propose this witness, which no application has requested. @internal */
  witnessed?(process: ObservedProcess, payload: Uint8Array): void;
  /** A read or a confirmation was requested from this process. */
  asked(process: ObservedProcess, id: RequestNumber, kind: "read" | "confirm"): void;
  stopped(process: ObservedProcess): void;
}

/**
 * The error that ends a simulated run when a rule is violated.
 * @category Start here
 */
export class Violation extends Error {
  static {
    shareClass(Violation, inThisRelease("Violation"));
  }

  override readonly name = "Violation";
  /**
   * The name of the check that failed. The protocol's checks (`agreement`, `ack-durable` and so on)
   * are listed in the table of invariants in `docs/internals/protocol.md`.
   */
  readonly check: string;
  /** The rule, as a sentence that should have been true. */
  readonly claim: string;
  /** The values that show the violation. */
  readonly details: Readonly<Record<string, unknown>>;

  constructor(check: string, claim: string, details: Readonly<Record<string, unknown>> = {}) {
    super(`${check}: does not hold: ${claim}`);
    this.check = check;
    this.claim = claim;
    this.details = details;
  }
}

/** Called for every proposal, read and confirmation before the node receives it. */
export interface RequestWatcher {
  proposed(process: ObservedProcess, id: RequestNumber, payload: Uint8Array): void;
  asked(process: ObservedProcess, id: RequestNumber, kind: "read" | "confirm"): void;
}

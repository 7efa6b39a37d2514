/** The faults of a simulation as data, so that a run can be replayed with all or some of them. */
import type { Lane } from "../../paxos/transport/transport.ts";
import type { Link } from "./network.ts";
import type { Topology } from "./topology.ts";

/**
 * A fault, with everything needed to replay it exactly. Nodes are numbered from 1. `forUs` is the
 * duration in microseconds of virtual time.
 */
export type Fault =
  | {
      readonly type: "crash" | "pause" | "diskStall" | "duplicate";
      readonly node: number;
      readonly forUs: number;
    }
  /**
   * The disk reports that it is nearly full (`low`) or full (`none`, rule F6). Writes still
   * succeed: the rest of the space is reserved for votes.
   */
  | {
      readonly type: "diskRoom";
      readonly node: number;
      readonly room: "low" | "none";
      readonly forUs: number;
    }
  /** The node crashes, and after its restart none of its snapshots can be read. */
  | { readonly type: "snapshotLoss"; readonly node: number; readonly forUs: number }
  /**
   * One bit of the node's newest snapshot flips, or the snapshot becomes unreadable (EIO). The node
   * keeps running without noticing.
   */
  | {
      readonly type: "snapshotRot";
      readonly node: number;
      readonly how: "flip" | "unreadable";
    }
  /** The node is requested to transfer leadership to `to`, or to its preferred peer. */
  | { readonly type: "transfer"; readonly node: number; readonly to?: number | undefined }
  /**
   * The leader is requested to change the membership. `pick` selects the member by its position
   * among those to which the change applies.
   */
  | {
      readonly type: "change";
      readonly change: "add-learner" | "promote" | "demote" | "remove" | "set-address";
      readonly pick: number;
    }
  /** The next write fails, but may have reached the disk. */
  | { readonly type: "writeError"; readonly node: number }
  /**
   * Cuts these links and opens all others. With `flaps`, the cut links toggle that many times
   * during the fault.
   */
  | {
      readonly type: "topology";
      readonly name: string;
      readonly cut: readonly Link[];
      readonly forUs: number;
      readonly flaps?: number;
    }
  /** `node` receives a false report that the process of node `about` has exited. */
  | { readonly type: "falseHint"; readonly node: number; readonly about: number }
  /**
   * One lane from `node` to these peers delivers nothing, while the other lanes work. Redialling
   * does not help before the fault ends (rules F7 and Q5).
   */
  | {
      readonly type: "laneStall";
      readonly node: number;
      readonly peers: readonly number[];
      readonly lane: Lane;
      readonly forUs: number;
    }
  /** The send buffers of `node` towards these peers are full. */
  | {
      readonly type: "sendBlocked";
      readonly node: number;
      readonly peers: readonly number[];
      readonly forUs: number;
    };

/** A fault and its virtual start time, in microseconds since the start of the run. */
export interface ScheduledFault {
  readonly atUs: number;
  readonly fault: Fault;
}

export type FaultKind =
  | keyof FaultSettings["weights"]
  | "diskRoom"
  | "laneStall"
  | "snapshotLoss"
  | "snapshotRot"
  | "transfer"
  | "change";

/** Which faults a seed draws, how often, and for how long. */
export interface FaultSettings {
  /** The interval between faults. Undefined for a run without faults. */
  readonly everyUs: readonly [least: number, most: number] | undefined;
  /** How often each kind is drawn, relative to the others. */
  readonly weights: {
    readonly crash: number;
    readonly pause: number;
    readonly topology: number;
    readonly flapping: number;
    readonly diskStall: number;
    readonly writeError: number;
    readonly falseHint: number;
    readonly sendBlocked: number;
    readonly duplicate: number;
    /** Several faults that are timed together to test one rule of the protocol. */
    readonly attack: number;
  };
  /**
   * The probability that a disk fills up in addition to each of these faults. It has a separate
   * seed, so that it does not affect the run's other random choices.
   */
  readonly fullDisk: { readonly chance: number; readonly seed: number };
  /**
   * The probability that a node also crashes and loses its snapshots with each of these faults. It
   * has a separate seed.
   */
  readonly lostSnapshots?: { readonly chance: number; readonly seed: number } | undefined;
  /**
   * The probability that a node's newest snapshot is also corrupted with each of these faults. It
   * has a separate seed.
   */
  readonly rottenSnapshots?: { readonly chance: number; readonly seed: number } | undefined;
  /**
   * The probability of an additional leadership transfer with each of these faults. It has a
   * separate seed.
   */
  readonly transfers?: { readonly chance: number; readonly seed: number } | undefined;
  /**
   * The probability of an additional membership change with each of these faults. It has a separate
   * seed.
   */
  readonly changes?: { readonly chance: number; readonly seed: number } | undefined;
  /** The probability that a lane also stalls with each of these faults. It has a separate seed. */
  readonly stalledLanes?: { readonly chance: number; readonly seed: number } | undefined;
  /** How long a fault lasts. */
  readonly lastsUs: readonly [least: number, most: number];
  /** The probability that a fault targets the leader. */
  readonly atLeader: number;
  readonly topologies: readonly [Topology, ...Topology[]];
  /** The probability that a peer detects a process's exit from its broken connection (rule E6). */
  readonly told: number;
  /** A fixed list of faults to inject instead of random ones. */
  readonly script?: readonly ScheduledFault[] | undefined;
}

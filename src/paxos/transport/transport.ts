/** The interface between a node and its connections to peers. */
import type { NodeId } from "../../base/ids.ts";
import { unreachable } from "../../base/invariant.ts";
import type { PaxosMessage } from "../core/model/messages.ts";
import type { FormingMessage } from "../forming/messages.ts";
import type { ProcessIdentity } from "./sessions.ts";

/** How a process identifies itself to its peers, on every stream. */
export interface PeerIdentity extends ProcessIdentity {
  /** Absent while it belongs to no cluster (rule I7). */
  readonly clusterId: string | undefined;
  /**
   * Channels of its state machine: see `ReplicatedLog.membersWithoutChannel`. They satisfy
   * `areChannelNames`.
   */
  readonly channels: readonly string[];
  /**
   * Formats of the log and of snapshots that it reads, at most `FORMATS_MAX`. Absent: only format
   * 1. A leader may write a format only once every member reads it.
   */
  readonly formats?: readonly number[] | undefined;
  /**
   * HOST:PORT where the other nodes reach it. A node that does not know this one as a member, or
   * not yet, answers it there.
   */
  readonly address?: string | undefined;
  /** HOST:PORT where clients reach it. */
  readonly endpoint?: string | undefined;
  /**
   * The clusters that its cluster was recovered from, the latest first; at most `PREDECESSORS_MAX`
   * (rule M10).
   */
  readonly predecessors?: readonly string[] | undefined;
}

/** Largest number of predecessors in a claim. */
export const PREDECESSORS_MAX = 64;

/** The formats that this build reads: see `ReplicatedLog.membersWithoutFormat`. */
export const FORMATS: readonly number[] = [1, 2, 3, 4, 5, 6];
/** Largest number of formats in a claim. */
export const FORMATS_MAX = 64;

/** Largest number of channels in a claim. */
export const CHANNELS_MAX = 256;
/** Length of a channel's name at most, in characters. */
export const CHANNEL_NAME_MAX = 64;

/** Whether a claim can carry these channels. */
export function areChannelNames(names: readonly string[]): boolean {
  return (
    names.length <= CHANNELS_MAX &&
    names.every(({ length }) => length >= 1 && length <= CHANNEL_NAME_MAX)
  );
}

/**
 * Each lane is a connection of its own, so that large messages do not delay small ones. `control`:
 * heartbeats, votes and acknowledgements. `bulk`: entries that a leader sends to its followers.
 * `transfer`: entries and snapshots that a node asked for.
 */
export type Lane = "control" | "bulk" | "transfer";

export const LANES: readonly Lane[] = ["control", "bulk", "transfer"];

/** Why there is no connection to or from a peer. */
export type PeerFault =
  /** No process listens at its address, or the process does not answer. */
  | "unreachable"
  /** Both nodes belong to clusters, but not to the same one. */
  | "wrong-cluster"
  /** The process at that address is another node. */
  | "wrong-node"
  /** It uses another version of the peer protocol. */
  | "wrong-version"
  /** See `Admission` for these three. */
  | "older-boot"
  | "duplicate-process"
  | "too-many-disks"
  /** It sent bytes that are not valid. */
  | "malformed";

export interface PeerProblem {
  readonly node: NodeId;
  readonly fault: PeerFault;
  /** A sentence that names both sides. */
  readonly detail: string;
}

/** Called from the event loop, never from within a call of the transport's own methods. */
export interface TransportReceiver {
  /** @param from a process that was admitted (rule I2) and belongs to this node's cluster. */
  onMessage(from: PeerIdentity, message: PaxosMessage): void;
  onForming(from: PeerIdentity, message: FormingMessage): void;
  /**
   * The connection to this process of a peer broke without a `bye`, and the process has not come
   * back (rule E6): it is probably dead.
   */
  onConnectionLost(node: NodeId, boot: number): void;
  /** The buffer of the bulk lane is nearly full, or has room again (rule F2). */
  onSendBlocked(node: NodeId, blocked: boolean): void;
  /** Called when a problem begins, not at every attempt. */
  onProblem(problem: PeerProblem): void;
  /** A message of this process was dropped, because its checksum did not match. */
  onDamaged?(from: PeerIdentity): void;
  /**
   * Something about the connections that people should know, and that concerns no known peer: a
   * connection was refused before its other end said which node it is, or was made without TLS.
   */
  onNotice?(detail: string): void;
  /** The cluster of this process was recovered from this node's, which must stop (rule M10). */
  onSuperseded?(successor: PeerIdentity): void;
  /** A member has told this node which clusters theirs was recovered from (rule M10). */
  onPredecessors?(clusterId: string, predecessors: readonly string[]): void;
  /**
   * A process that is no member asks something, as `PeerTransport.ask` does. Without this, it is
   * refused.
   * @param certificateFault why the certificate of the process is not that of a node at this
   * address; `undefined` if it is, or without TLS
   */
  onQuestion?(
    question: Uint8Array,
    certificateFault: (address: string) => string | undefined,
  ): Promise<Uint8Array>;
}

/** The connections to one peer. */
export interface PeerLink {
  readonly node: NodeId;
  readonly address: string;
  /** The connected process; absent while the control lane is not open. */
  readonly claim: PeerIdentity | undefined;
  /** Lanes that can send now. */
  readonly open: readonly Lane[];
  /** Bytes that wait to be sent, on all lanes. */
  readonly queuedBytes: number;
  /** Connection attempts, on all lanes. */
  readonly attempts: number;
  /** Messages that were dropped because a buffer was full or no stream was open. */
  readonly dropped: number;
  /** The newest problem, until the control lane is open. */
  readonly problem: PeerProblem | undefined;
}

/**
 * Sends messages to peers. Messages may be lost, duplicated after a reconnect, and reordered
 * between lanes. They are never changed, and never delivered to another node than the one
 * addressed.
 */
export interface PeerTransport {
  /**
   * Where it listens: HOST:PORT with the actual port, or the address in a `MemoryNetwork`.
   */
  readonly address: string;
  /**
   * Connects to these peers, and closes the connections to all others. An address for this node
   * itself is ignored.
   */
  setPeers(peers: ReadonlyMap<NodeId, string>): void;
  /**
   * This node belongs to that cluster now. Connections are closed with a `bye` and opened again, so
   * that peers learn of it.
   * @param node the id that the cluster has given to a node that had none, or another
   */
  joinCluster(clusterId: string, node?: NodeId): void;
  /**
   * Never waits. The message is dropped, and counted in `PeerLink.dropped`, if the lane is not open
   * or its buffer is full. A message to a node that is not a peer is ignored.
   */
  send(to: NodeId, message: PaxosMessage): void;
  sendForming(to: NodeId, message: FormingMessage): void;
  links(): readonly PeerLink[];
  /**
   * Asks the process at an address something, whether it is a peer or not. Without this method, a
   * node cannot join a running cluster.
   * @throws OracleError TSO_NO_LEADER with the reason if there is no answer.
   */
  ask?(question: PeerQuestion): Promise<Uint8Array>;
  /**
   * Finds out within seconds whether this disk listens at an address. Without this method, a member
   * can get a new address only while it is down (rule M7).
   */
  whoListens?(address: string, asked: DiskIdentity): Promise<Listener>;
  /**
   * Ends every connection with a `bye`: peers know that the process stopped on purpose. No callback
   * follows the call. Safe to call twice.
   */
  close(): Promise<void>;
  /**
   * Closes without a `bye`, as the death of the process would: if this node led, its peers elect
   * another leader without waiting for an election timeout (rule E6).
   */
  abandon(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** The lane that a message is sent on. */
export function laneOf(message: PaxosMessage): Lane {
  switch (message.type) {
    case "sync":
    case "accept":
      return "bulk";
    case "promise":
      return message.tail === undefined ? "control" : "bulk";
    case "fetch-reply":
    case "snapshot-chunk":
      return "transfer";
    case "heartbeat":
    case "heartbeat-reply":
    case "prepare":
    case "reject":
    case "sync-request":
    case "accepted":
    case "nack":
    case "decide":
    case "catchup-hint":
    case "fetch-request":
    case "snapshot-request":
    case "read-request":
    case "read-reply":
    case "timeout-now":
    case "transfer-refused":
      return "control";
    default:
      return unreachable(message);
  }
}

/**
 * Opens the transport of a node, which listens once this returns.
 *
 * @param claim of this process; its boot count is durable already.
 * @throws OracleError TSO_INVALID_OPTION if the address is not available.
 */
export type OpenTransport = (
  claim: PeerIdentity,
  receiver: TransportReceiver,
) => Promise<PeerTransport>;

/** A disk, and the node that it belongs to. */
export interface DiskIdentity {
  readonly node: NodeId;
  readonly storageId: string;
}

export type Listener =
  /** Nothing takes connections there, or the address cannot be reached. */
  | { readonly type: "nobody" }
  /** A node on the disk that was asked for. */
  | { readonly type: "same" }
  /** `who` describes it for a message, as in "node 3 (disk 1a2b3c4d)". */
  | { readonly type: "another"; readonly who: string }
  /** It takes connections, and does not say who it is. */
  | { readonly type: "unknown"; readonly reason: string };

export interface PeerQuestion {
  /** HOST:PORT where a node listens for its peers. */
  readonly address: string;
  readonly bytes: Uint8Array;
  /** Time for a connection and the answer. */
  readonly timeoutMs: number;
}

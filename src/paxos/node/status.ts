/** The status that a node reports to operators and monitoring. */
import type { Epoch } from "../../lib/base/epoch.ts";
import { messageOf } from "../../lib/base/errors.ts";
import type { NodeId, Slot } from "../../lib/base/ids.ts";
import type { LogReadings } from "../../lib/base/measures.ts";
import { FORMATS } from "../../lib/base/member-formats.ts";
import type { Leadership } from "../../log.ts";
import { formatBallot } from "../core/model/ballot.ts";
import type { Member } from "../core/model/configuration.ts";
import type { DiskRoom } from "../core/model/effects.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import type { PeerLink } from "../transport/transport.ts";
import { membersOf } from "./member-addresses.ts";
import type { MemberChannels } from "./member-channels.ts";
import type { Runtime } from "./runtime.ts";
import type { SnapshotStore } from "./snapshots/snapshot-store.ts";

/** The state of a node at the time of `PaxosNode.status()`. */
export interface NodeStatus {
  /** The id of this node. */
  readonly node: NodeId;
  /** The id of this node's disk: 128 random bits in hex. */
  readonly storageId: string;
  /** The number of times a process has started on this disk, including the current one. */
  readonly boot: number;
  /** The storage engine: `wal`, `rocksdb` or `memory`. */
  readonly engine: string;
  /** The value is `unformed` or `pledged` while the cluster is still being formed. */
  readonly founding: "unformed" | "pledged" | "formed";
  /** The cluster id: 128 random bits in hex. Undefined while `founding` is `unformed`. */
  readonly clusterId: string | undefined;
  /** The role is also `forming` while the state machine is restored from a snapshot at startup. */
  readonly role: "forming" | "follower" | "candidate" | "leader" | "stopped";
  /** The ballot that this node leads, campaigns or follows under, as `round.prio.node`. */
  readonly ballot: string | undefined;
  /** The epoch, which is set only while `PaxosNode.leadership()` reports this node as leader. */
  readonly epoch: Epoch | undefined;
  /** The current leader as known to this node, which may be this node itself. */
  readonly leader: NodeId | undefined;
  /** The last slot of the log in memory. */
  readonly last: Slot | undefined;
  /** This disk holds the log up to and including this slot. */
  readonly durableThrough: Slot | undefined;
  /** This node knows that the log is decided up to and including this slot. */
  readonly decidedThrough: Slot | undefined;
  /** The state machine has applied the log up to and including this slot. */
  readonly appliedThrough: Slot | undefined;
  /** The log begins after this slot. A snapshot covers all entries up to and including it. */
  readonly compactedThrough: Slot | undefined;
  /** The newest snapshot on this disk, and its size. */
  readonly snapshot: { readonly slot: Slot; readonly bytes: number } | undefined;
  /** Snapshots that are being taken, restored or transferred. */
  readonly work: readonly SnapshotWorkStatus[];
  /**
   * The free space level (rule F6). With `low`, a leader accepts only small proposals. With `none`,
   * the node accepts no entries and does not lead, but still votes.
   */
  readonly diskRoom: DiskRoom;
  /** The members of the cluster. Empty until the cluster is formed. */
  readonly members: readonly MemberStatus[];
  /** The other nodes, as this node sees them. */
  readonly peers: readonly PeerStatus[];
  /**
   * Messages that explain why the cluster cannot be formed, why this node has skipped an entry, or
   * why it cannot take, store or serve snapshots. They also report a replaced cluster that still runs.
   */
  readonly problems: readonly string[];
  /** The number of messages that this node has ignored, by reason. */
  readonly dropped: Readonly<Record<string, number>>;
  /** The error that stopped the node, if any. */
  readonly lastFault: string | undefined;
  /** The time within which an election must finish, in ms. @internal */
  readonly campaignMs?: number | undefined;
  /** The round trip to a quorum, while it persistently exceeds the election timeout. @internal */
  readonly slowRoundTripMs?: number | undefined;
  /** The entry formats that this node can read. */
  readonly formats?: readonly number[] | undefined;
  /** The channels of this node's state machine. Empty unless it is an envelope. */
  readonly channels?: readonly string[] | undefined;
  /** The raw values behind the metrics of `tsoracle/monitoring`. */
  readonly readings?: LogReadings | undefined;
}

/** A member of the cluster, as listed in `NodeStatus`. */
export interface MemberStatus extends Member {
  /** The HOST:PORT at which clients reach the member, once it has advertised an `endpoint`. */
  readonly endpoint?: string | undefined;
}

/** The progress of one snapshot operation. */
export interface SnapshotWorkStatus {
  /** `receiving` and `sending` are transfers from and to `peer`. */
  readonly type: "taking" | "restoring" | "receiving" | "sending";
  readonly peer: NodeId | undefined;
  /** The snapshot holds the state after the entry at this slot. */
  readonly slot: Slot;
  /** The number of bytes processed so far. */
  readonly bytes: number;
  /** The size of the snapshot in bytes, or undefined while it is being taken. */
  readonly of: number | undefined;
  readonly percent: number | undefined;
}

/** Another node, as this node sees it. */
export interface PeerStatus {
  readonly node: NodeId;
  readonly address: string;
  /** Whether this node can send messages to the peer. */
  readonly connected: boolean;
  /**
   * The number of entries by which the peer is behind: the difference between this node's
   * `decidedThrough` and the one in the peer's latest heartbeat reply. Undefined until the first
   * reply.
   */
  readonly lag: number | undefined;
  /** On the leader, the last slot that the peer has acknowledged as durable. @internal */
  readonly durableThrough?: number | undefined;
  /** The number of bytes queued for the peer. */
  readonly queuedBytes: number;
  /**
   * The number of messages to the peer dropped because of a full buffer or a missing connection.
   */
  readonly dropped: number;
  /**
   * The channels of this node that the peer's state machine lacks. Proposals on them are refused,
   * unless they already have entries, at which that peer stops.
   */
  readonly lacking: readonly string[];
  /** The entry formats that the peer can read. Undefined until it has reported them. */
  readonly formats?: readonly number[] | undefined;
  /** A message that explains why the peer is not connected. */
  readonly problem: string | undefined;
}

interface StatusParts {
  readonly storage: LogStorage;
  readonly links: readonly PeerLink[];
  readonly runtime: Runtime | undefined;
  readonly snapshots: SnapshotStore | undefined;
  readonly channels: MemberChannels;
  /** Messages that explain why the node is not in a cluster yet. */
  readonly problems: readonly string[];
  readonly leadership: Leadership;
  readonly isStopping: boolean;
  readonly fault: unknown;
}

/** Lists all snapshot operations in progress. */
export function snapshotWork(
  snapshots: SnapshotStore | undefined,
  runtime: Runtime | undefined,
): readonly SnapshotWorkStatus[] {
  const { receiving, sending = [] } = runtime?.turn.snapshotProgress ?? {};
  const percent = (bytes: number, total: number | undefined): number | undefined =>
    total === undefined || total === 0 ? undefined : Math.floor((100 * bytes) / total);
  return [
    ...(snapshots?.tasks ?? []).map((task) => ({
      ...task,
      peer: undefined,
      percent: percent(task.bytes, task.of),
    })),
    ...(receiving === undefined
      ? []
      : [
          {
            type: "receiving" as const,
            ...receiving,
            percent: percent(receiving.bytes, receiving.of),
          },
        ]),
    ...sending.map((each) => ({
      type: "sending" as const,
      ...each,
      percent: percent(each.bytes, each.of),
    })),
  ];
}

export function buildStatus({
  storage,
  links,
  runtime,
  snapshots,
  channels,
  problems,
  leadership,
  isStopping,
  fault,
}: StatusParts): NodeStatus {
  const { node, storageId, boot, engine, founding } = storage;
  const view = runtime?.turn.replica.inspect();
  const newest = runtime?.turn.replica.state.snapshots.newest;
  const replies = runtime?.turn.replica.state.election.replies;
  const { role, options } = runtime?.turn.replica.state ?? {};
  const decidedThrough = view?.image.decidedThrough;
  const members =
    view === undefined ? [] : membersOf(view.image.configuration, storage.newAddresses);
  const peerOf = ({
    node: id,
    address,
    open,
    queuedBytes,
    dropped,
    problem,
  }: PeerLink): PeerStatus => {
    const known = replies?.get(id)?.decidedThrough;
    const lag =
      known === undefined || decidedThrough === undefined
        ? undefined
        : Math.max(0, decidedThrough - known);
    const disk = members.find((member) => member.id === id)?.storageId;
    const lacking = disk === undefined ? [] : channels.missing(disk);
    return {
      node: id,
      address,
      connected: open.includes("control"),
      lag,
      durableThrough: role?.type === "leader" ? role.peers.get(id)?.match : undefined,
      queuedBytes,
      dropped,
      lacking,
      formats: disk === undefined ? undefined : channels.formatsOf(disk),
      problem: problem?.detail,
    };
  };
  const runningRole = view === undefined || view.role === "fenced" ? "forming" : view.role;
  const followed = leadership.role === "follower" ? leadership.leader?.node : undefined;
  return {
    node,
    storageId,
    boot,
    engine,
    founding: founding.type,
    clusterId: founding.type === "unformed" ? undefined : founding.charter.clusterId,
    role: isStopping ? "stopped" : runningRole,
    ballot: view?.ballot === undefined ? undefined : formatBallot(view.ballot),
    epoch: leadership.role === "leader" ? leadership.epoch : undefined,
    leader: leadership.role === "leader" ? node : followed,
    last: view?.image.last,
    durableThrough: view?.durable.last,
    decidedThrough,
    appliedThrough: runtime?.turn.appliedThrough,
    compactedThrough: view?.image.compactedThrough,
    snapshot: newest && { slot: newest.slot, bytes: newest.bytes },
    work: snapshotWork(snapshots, runtime),
    diskRoom: runtime?.room ?? "enough",
    members: members.map((member) => {
      const endpoint = channels.endpointOf(member.storageId);
      return endpoint === undefined ? member : { ...member, endpoint };
    }),
    peers: links.map(peerOf),
    problems: [...problems, ...(snapshots?.problems ?? [])],
    dropped: Object.fromEntries(runtime?.dropped ?? []),
    lastFault: fault === undefined ? undefined : messageOf(fault),
    campaignMs: options && options.campaignTicks * options.tickMs,
    slowRoundTripMs: runtime?.turn.slowRoundTripMs,
    formats: FORMATS,
    channels: channels.own,
    readings: runtime &&
      snapshots && {
        disk: runtime.disk,
        snapshots: snapshots.counts,
        formats: {
          min: Math.min(...FORMATS),
          max: Math.max(...FORMATS),
          common: channels.commonFormat(members),
        },
      },
  };
}

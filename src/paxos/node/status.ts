/** What a node reports about itself, for people and monitoring. */
import type { Epoch } from "../../base/epoch.ts";
import { messageOf } from "../../base/errors.ts";
import type { NodeId, Slot } from "../../base/ids.ts";
import type { LogReadings } from "../../base/measures.ts";
import type { Leadership } from "../../log.ts";
import { ballotText } from "../core/model/ballot.ts";
import type { Member } from "../core/model/configuration.ts";
import type { DiskRoom } from "../core/model/effects.ts";
import type { LogStorage } from "../storage/log-storage.ts";
import { FORMATS, type PeerLink } from "../transport/transport.ts";
import { membersOf } from "./member-addresses.ts";
import type { MemberChannels } from "./member-channels.ts";
import type { Runtime } from "./runtime.ts";
import type { SnapshotStore } from "./snapshot-store.ts";

/** The state of a node at the time of `PaxosNode.status()`. */
export interface NodeStatus {
  readonly node: NodeId;
  /** The id of this node's disk: 128 random bits in hex. */
  readonly storageId: string;
  /** How many processes have been started on this disk, this one included. */
  readonly boot: number;
  /** The storage engine: `wal`, `rocksdb` or `memory`. */
  readonly engine: string;
  /** `unformed` and `pledged`: the cluster is still being formed. */
  readonly founding: "unformed" | "pledged" | "formed";
  /** 128 random bits in hex. Absent while `unformed`. */
  readonly clusterId: string | undefined;
  /** `forming` also while the state machine is restored from a snapshot at the start. */
  readonly role: "forming" | "follower" | "candidate" | "leader" | "stopped";
  /** The ballot that this node leads, campaigns or follows under, as `round.prio.node`. */
  readonly ballot: string | undefined;
  /** Present while `PaxosNode.leadership()` reports this node as leader. */
  readonly epoch: Epoch | undefined;
  /** The leader that this node knows of, which may be itself. */
  readonly leader: NodeId | undefined;
  /** The last slot of the log in memory. */
  readonly last: Slot | undefined;
  /** This disk holds the log up to and including this slot. */
  readonly durableThrough: Slot | undefined;
  /** This node knows that the log is decided up to and including this slot. */
  readonly decidedThrough: Slot | undefined;
  /** The state machine has applied the log up to and including this slot. */
  readonly appliedThrough: Slot | undefined;
  /** The log begins after this slot; a snapshot covers everything before that. */
  readonly compactedThrough: Slot | undefined;
  /** The newest snapshot on this disk, and its size. */
  readonly snapshot: { readonly slot: Slot; readonly bytes: number } | undefined;
  /** Snapshots that are being taken, restored or transferred. */
  readonly work: readonly SnapshotWorkStatus[];
  /**
   * `low`: a leader takes only small proposals. `none`: the node takes no entries and does not
   * lead, but still votes (rule F6).
   */
  readonly diskRoom: DiskRoom;
  /** The members of the cluster; empty until it is formed. */
  readonly members: readonly MemberStatus[];
  /** The other nodes, as this node sees them. */
  readonly peers: readonly PeerStatus[];
  /**
   * What keeps the cluster from being formed, or this node from taking, storing or serving
   * snapshots, in sentences.
   */
  readonly problems: readonly string[];
  /** Number of messages that this node ignored, by reason. */
  readonly dropped: Readonly<Record<string, number>>;
  /** Why the node stopped by itself. */
  readonly lastFault: string | undefined;
  /** Formats of entries that this node reads. */
  readonly formats?: readonly number[] | undefined;
  /** For metrics: `tsoracle/monitoring` explains them. */
  readonly readings?: LogReadings | undefined;
}

export interface MemberStatus extends Member {
  /** HOST:PORT where clients reach it. Absent until its process has said so (`endpoint`). */
  readonly endpoint?: string | undefined;
}

/** Work on one snapshot. */
export interface SnapshotWorkStatus {
  /** `receiving` and `sending`: a transfer from or to `peer`. */
  readonly type: "taking" | "restoring" | "receiving" | "sending";
  readonly peer: NodeId | undefined;
  /** The snapshot holds the state after the entry at this slot. */
  readonly slot: Slot;
  /** Bytes done so far. */
  readonly bytes: number;
  /** Size of the snapshot in bytes; absent while it is being taken. */
  readonly of: number | undefined;
  readonly percent: number | undefined;
}

/** Another node, as this node sees it. */
export interface PeerStatus {
  readonly node: NodeId;
  readonly address: string;
  /** Whether this node can send to it. */
  readonly connected: boolean;
  /**
   * How many entries the peer is behind: the difference between what this node knows to be decided
   * and what the peer knew in its latest heartbeat reply. Absent until the first reply.
   */
  readonly lag: number | undefined;
  /** Bytes that wait to be sent to it. */
  readonly queuedBytes: number;
  /** Messages to it that were dropped, because a buffer was full or there was no connection. */
  readonly dropped: number;
  /**
   * Channels of this node that the peer's state machine does not have. Nothing is proposed on them.
   */
  readonly lacking: readonly string[];
  /** Formats of entries that it reads. Absent until its process has said so. */
  readonly formats?: readonly number[] | undefined;
  /** Why it is not connected, in a sentence. */
  readonly problem: string | undefined;
}

interface StatusParts {
  readonly storage: LogStorage;
  readonly links: readonly PeerLink[];
  readonly runtime: Runtime | undefined;
  readonly snapshots: SnapshotStore | undefined;
  readonly channels: MemberChannels;
  /** What keeps the node from a cluster. */
  readonly problems: readonly string[];
  readonly leadership: Leadership;
  readonly isStopping: boolean;
  readonly fault: unknown;
}

/** All work on snapshots that is in progress. */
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

export function statusOf({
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
      queuedBytes,
      dropped,
      lacking,
      formats: disk === undefined ? undefined : channels.formatsOf(disk),
      problem: problem?.detail,
    };
  };
  return {
    node,
    storageId,
    boot,
    engine,
    founding: founding.type,
    clusterId: founding.type === "unformed" ? undefined : founding.charter.clusterId,
    role: isStopping
      ? "stopped"
      : view === undefined || view.role === "fenced"
        ? "forming"
        : view.role,
    ballot: view?.ballot === undefined ? undefined : ballotText(view.ballot),
    epoch: leadership.role === "leader" ? leadership.epoch : undefined,
    leader:
      leadership.role === "leader"
        ? node
        : leadership.role === "follower"
          ? leadership.leader?.node
          : undefined,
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
    formats: FORMATS,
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

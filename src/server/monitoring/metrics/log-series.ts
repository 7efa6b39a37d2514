/** Metrics for a cluster node's log and peers. */
import type { LogStatus } from "../../../log-status.ts";
import type { Labelled, Readings, Series } from "./series-types.ts";

export const LOG_SERIES: readonly Series[] = [
  {
    name: "tsoracle_log_last_slot",
    type: "gauge",
    help: "Slot of the last entry in this node's log.",
    read: ({ server }) => server.log?.last,
  },
  {
    name: "tsoracle_log_durable_slot",
    type: "gauge",
    help: "Slot of the last entry that is durable on this node's disk.",
    read: ({ server }) => server.log?.durableThrough,
  },
  {
    name: "tsoracle_log_decided_slot",
    type: "gauge",
    help: "Slot of the last entry that this node knows to be decided.",
    read: ({ server }) => server.log?.decidedThrough,
  },
  {
    name: "tsoracle_log_applied_slot",
    type: "gauge",
    help: "Slot of the last entry that this node has applied.",
    read: ({ server }) => server.log?.appliedThrough,
  },
  {
    name: "tsoracle_log_compacted_slot",
    type: "gauge",
    help: "Slot of the last entry that a snapshot has replaced in this node's log.",
    read: ({ server }) => server.log?.compactedThrough,
  },
  {
    name: "tsoracle_peer_connected",
    type: "gauge",
    help: "1 if this node is connected to the peer, otherwise 0.",
    labels: ["peer"],
    read: ofPeers(({ connected }) => (connected ? 1 : 0)),
  },
  {
    name: "tsoracle_peer_lag_entries",
    type: "gauge",
    help: "Number of decided log entries by which the peer was behind at its last report.",
    labels: ["peer"],
    read: ofPeers(({ lag }) => lag),
  },
  {
    name: "tsoracle_peer_queued_bytes",
    type: "gauge",
    help: "Size of the messages queued for the peer, in bytes.",
    labels: ["peer"],
    read: ofPeers(({ queuedBytes }) => queuedBytes),
  },
  {
    name: "tsoracle_peer_messages_dropped_total",
    type: "counter",
    help: "Messages to the peer that were dropped because its queue was full or it was disconnected.",
    labels: ["peer"],
    read: ofPeers(({ dropped }) => dropped),
  },
  {
    name: "tsoracle_messages_ignored_total",
    type: "counter",
    help: "Messages from peers that this node ignored, by reason.",
    labels: ["reason"],
    read: ({ server: { log } }) =>
      log &&
      Object.entries(log.dropped ?? {}).map(([reason, value]) => labelled({ reason }, value)),
  },
  {
    name: "tsoracle_snapshot_bytes",
    type: "gauge",
    help: "Size of the newest snapshot on this disk, in bytes; 0 if there is none.",
    read: ({ server }) => server.log && (server.log.snapshot?.bytes ?? 0),
  },
  {
    name: "tsoracle_snapshot_progress_ratio",
    type: "gauge",
    help: "Progress of a snapshot that is being restored, sent or received, from 0 to 1.",
    labels: ["type", "peer"],
    read: ({ server: { log } }) =>
      log?.work.flatMap(({ type, peer, bytes, of }) =>
        of === undefined || of === 0
          ? []
          : [labelled({ type, peer: peer === undefined ? "" : String(peer) }, bytes / of)],
      ),
  },
];

function ofPeers(
  read: (peer: LogStatus["peers"][number]) => number | undefined,
): (readings: Readings) => readonly Labelled[] | undefined {
  return ({ server: { log } }) =>
    log?.peers.flatMap((peer) => {
      const value = read(peer);
      return value === undefined ? [] : [labelled({ peer: String(peer.node) }, value)];
    });
}

function labelled(labels: Labelled["labels"], value: number): Labelled {
  return { labels, value };
}

/** The dashboard rows for diagnosing replication, disk and process problems. */
import { DISK_ONLY, LOG_ONLY, NODE, PEER, RATE, type Row } from "./panel.ts";

export const log: Row = {
  title: "Log and peers (clusters)",
  panels: [
    {
      title: "Peer connections",
      description:
        "If two nodes are up but not connected, check the network, firewalls and certificates.",
      type: "states",
      width: 12,
      queries: [
        {
          query: "tsoracle_peer_connected",
          legend: PEER,
        },
      ],
      states: [
        { value: 0, text: "not connected", color: "red" },
        { value: 1, text: "connected", color: "green" },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Replication lag",
      description:
        "The number of entries that each peer is behind the leader. A node that was down should " +
        "catch up within minutes.",
      type: "lines",
      width: 12,
      queries: [
        {
          query: "tsoracle_peer_lag_entries and on (job, instance) tsoracle_serving == 1",
          legend: PEER,
        },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Decided entries",
      description: "Entries decided per second. One entry can contain many requests.",
      type: "lines",
      unit: "cps",
      width: 8,
      queries: [
        {
          query: `max(rate(tsoracle_log_decided_slot${RATE}))`,
          legend: "entries",
        },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Unapplied entries",
      description: "Entries in each node's log that it has not applied yet.",
      type: "lines",
      width: 8,
      queries: [
        {
          query: "tsoracle_log_last_slot - tsoracle_log_applied_slot",
          legend: NODE,
        },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Peer send queues",
      description:
        "Bytes waiting to be sent to each peer. Messages that do not fit in the queue are " +
        "resent later.",
      type: "lines",
      unit: "bytes",
      width: 8,
      queries: [
        {
          query: "tsoracle_peer_queued_bytes",
          legend: PEER,
        },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Dropped and ignored messages",
      description:
        "A message is dropped if the send queue is full or the peer is disconnected. Most " +
        "ignored messages follow a leader change. The protocol resends messages as needed.",
      type: "lines",
      unit: "cps",
      width: 12,
      queries: [
        {
          query: `rate(tsoracle_peer_messages_dropped_total${RATE})`,
          legend: `dropped, ${PEER}`,
        },
        {
          query: `sum by (reason) (rate(tsoracle_messages_ignored_total${RATE}))`,
          legend: "ignored, {{reason}}",
          emptyWhen: "no message was ignored",
        },
      ],
      without: LOG_ONLY,
    },
    {
      title: "Snapshot progress",
      description:
        "The progress of running snapshot operations. A node that is far behind receives a " +
        "snapshot from a peer.",
      type: "lines",
      unit: "percentunit",
      max: 1,
      width: 12,
      queries: [
        {
          query: "tsoracle_snapshot_progress_ratio",
          legend: "{{instance}} {{type}} {{peer}}",
          emptyWhen: "no snapshot is in progress",
        },
      ],
      without: "none",
    },
  ],
};

export const disk: Row = {
  title: "Disk",
  panels: [
    {
      title: "Free space",
      description: "Free space on the data volume.",
      type: "lines",
      unit: "bytes",
      width: 8,
      queries: [{ query: "tsoracle_disk_free_bytes", legend: NODE }],
      without: DISK_ONLY,
    },
    {
      title: "Flushes",
      description: "Flushes per second. Concurrent requests share one flush.",
      type: "lines",
      unit: "ops",
      width: 8,
      queries: [{ query: `rate(tsoracle_flush_duration_seconds_count${RATE})`, legend: NODE }],
      without: DISK_ONLY,
    },
    {
      title: "Retained entries",
      description:
        "Entries that have not been compacted yet. They are deleted after later snapshots.",
      type: "lines",
      width: 8,
      queries: [
        {
          query: "tsoracle_log_last_slot - tsoracle_log_compacted_slot",
          legend: NODE,
        },
      ],
      without: LOG_ONLY,
    },
  ],
};

export const processes: Row = {
  title: "Processes",
  panels: [
    {
      title: "CPU",
      description: "CPU usage in cores. A node uses little more than one core.",
      type: "lines",
      unit: "none",
      width: 8,
      queries: [{ query: `rate(process_cpu_seconds_total${RATE})`, legend: NODE }],
    },
    {
      title: "Memory",
      description: "Resident memory and JavaScript heap usage.",
      type: "lines",
      unit: "bytes",
      width: 8,
      queries: [
        { query: "process_resident_memory_bytes", legend: NODE },
        { query: "nodejs_heap_used_bytes", legend: `${NODE}: heap` },
      ],
    },
    {
      title: "File descriptors in use",
      description: "Usage of the open file limit. At the limit, new connections are refused.",
      type: "lines",
      unit: "percentunit",
      max: 1,
      width: 8,
      queries: [{ query: "process_open_fds / process_max_fds", legend: NODE }],
    },
    {
      title: "Dropped log lines",
      description: "Lines that were dropped because the reader of stderr was too slow, normally 0.",
      type: "lines",
      width: 12,
      queries: [{ query: `increase(tsoracle_log_lines_dropped_total${RATE})`, legend: NODE }],
    },
    {
      title: "Versions",
      description: "After a rolling upgrade, all nodes should run the same version.",
      type: "table",
      width: 12,
      queries: [{ query: "count by (instance, version) (tsoracle_build_info)" }],
    },
  ],
};

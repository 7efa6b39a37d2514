/** The dashboard rows for request load and latency. */
import { DISK_ONLY, NODE, quantile, RATE, type Row } from "./panel.ts";

export const load: Row = {
  title: "Load",
  panels: [
    {
      title: "Calls",
      description:
        "Calls per second, by method. One GetTs call can serve many callers of the same client.",
      type: "lines",
      unit: "reqps",
      width: 8,
      queries: [
        { query: `sum by (method) (rate(tsoracle_calls_total${RATE}))`, legend: "{{method}}" },
      ],
    },
    {
      title: "Timestamps and sequence numbers",
      description: "Timestamps and sequence numbers issued per second.",
      type: "lines",
      unit: "cps",
      width: 8,
      queries: [
        { query: `sum(rate(tsoracle_get_ts_timestamps_issued${RATE}))`, legend: "timestamps" },
        {
          query:
            `sum(rate(tsoracle_get_seq_values_issued${RATE}))` +
            ` + sum(rate(tsoracle_get_seq_batch_values_issued${RATE}))`,
          legend: "sequence numbers",
        },
      ],
    },
    {
      title: "Unsuccessful calls",
      description:
        "FAILED_PRECONDITION usually means that a follower redirected the client to the leader. " +
        "RESOURCE_EXHAUSTED means that a limit was reached or the node is overloaded. For other " +
        "statuses, check the log of the node.",
      type: "lines",
      unit: "reqps",
      width: 8,
      queries: [
        {
          query: `sum by (method, status) (rate(tsoracle_calls_total{status!="OK"}${RATE}))`,
          legend: "{{method}} {{status}}",
          emptyWhen: "every call succeeded",
        },
      ],
    },
    {
      title: "Client connections",
      description:
        "Open client connections, and connections that were refused at the connection limit.",
      type: "lines",
      width: 8,
      queries: [
        { query: "tsoracle_connections", legend: NODE },
        {
          query: `rate(tsoracle_connections_refused_total${RATE}) > 0`,
          legend: `${NODE}: refused per second`,
          emptyWhen: "no connection was refused",
        },
      ],
    },
    {
      title: "Pending requests",
      description:
        "Requests waiting for the replicated log or the disk. The node rejects requests beyond " +
        "16,384.",
      type: "lines",
      width: 8,
      queries: [{ query: "tsoracle_pending_requests", legend: NODE }],
    },
    {
      title: "Sequences and leases",
      description:
        "Stored sequences and leases. At the limit, new sequences are rejected. Raise it with " +
        "--max-seq-keys.",
      type: "lines",
      width: 8,
      queries: [
        { query: "max(tsoracle_sequences)", legend: "sequences" },
        { query: "max(tsoracle_sequences_limit)", legend: "sequence limit" },
        { query: "max(tsoracle_leases)", legend: "leases" },
      ],
    },
    {
      title: "Claims and sessions",
      description:
        "Usage of each limit. At 100%, new claims are rejected. Above 80% of the sessions or " +
        "their stored responses, the leader evicts the least recently used sessions.",
      type: "lines",
      unit: "percentunit",
      width: 24,
      queries: ["claims", "sessions", "session_answers"].map((name) => ({
        query: `max(tsoracle_${name} / (tsoracle_${name}_limit > 0))`,
        legend: name.replace("_", " "),
        emptyWhen: "no claim or session was used yet",
      })),
    },
  ],
};

export const latency: Row = {
  title: "Latency",
  panels: [
    {
      title: "Commits",
      description:
        "Time from a sequence or lease request until it is durable and applied. Timestamp " +
        "requests do not need a commit.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [0.5, 0.99].map((q) => ({
        query: quantile(q, "tsoracle_commit_duration_seconds"),
        legend: `p${q * 100}`,
      })),
    },
    {
      title: "Leadership confirmations",
      description:
        "Before it responds from memory, the leader confirms its leadership with a round trip " +
        "to a majority. GetTs calls wait for this confirmation.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [0.5, 0.99].map((q) => ({
        query: quantile(q, "tsoracle_confirm_duration_seconds"),
        legend: `p${q * 100}`,
      })),
    },
    {
      title: "Flush latency (p99)",
      description:
        "Time until a write is durable. Every commit waits for a flush, which should take less " +
        "than 10 ms on a local SSD.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [
        {
          query: quantile(0.99, "tsoracle_flush_duration_seconds", "instance, "),
          legend: NODE,
        },
      ],
      without: DISK_ONLY,
      steps: [
        [0, "green"],
        [0.25, "red"],
      ],
    },
    {
      title: "Remaining timestamp window",
      description:
        "How long the leader can issue timestamps without a disk write. The value rises and " +
        "falls, and should never reach 0.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [{ query: "tsoracle_window_remaining_seconds", legend: NODE }],
    },
    {
      title: "Window waits",
      description:
        "Timestamp requests per second that waited for a window extension. A value above 0 " +
        "means that commits take longer than half of --window-ahead.",
      type: "lines",
      unit: "reqps",
      width: 8,
      queries: [{ query: `rate(tsoracle_window_waits_total${RATE})`, legend: NODE }],
    },
    {
      title: "Event loop delay (p99)",
      description:
        "A delay above 0.1 s means that the node lacks CPU time. Check for a CPU limit and for " +
        "other programs on the machine.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [{ query: 'tsoracle_event_loop_delay_seconds{quantile="0.99"}', legend: NODE }],
    },
  ],
};

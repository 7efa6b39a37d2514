/** What callers ask for, and how long they wait. */
import { DISK_ONLY, NODE, quantile, RATE, type Row } from "./panel.ts";

export const load: Row = {
  title: "Load",
  panels: [
    {
      title: "Calls",
      description:
        "By method. One call of GetTs can bring timestamps for many callers of a client.",
      type: "lines",
      unit: "reqps",
      width: 8,
      queries: [
        { query: `sum by (method) (rate(tsoracle_calls_total${RATE}))`, legend: "{{method}}" },
      ],
    },
    {
      title: "Timestamps and sequence numbers",
      description: "Given out each second.",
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
      title: "Calls that did not succeed",
      description:
        "FAILED_PRECONDITION: the node does not lead; clients go to the leader. RESOURCE_EXHAUSTED: a " +
        "limit is reached, or there are too many callers. Others: see the log of the node.",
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
      title: "Connections of clients",
      description: "Refused ones were beyond the limit of connections.",
      type: "lines",
      width: 8,
      queries: [
        { query: "tsoracle_connections", legend: NODE },
        {
          query: `rate(tsoracle_connections_refused_total${RATE}) > 0`,
          legend: `${NODE}: refused each second`,
          emptyWhen: "none was refused",
        },
      ],
    },
    {
      title: "Requests that wait",
      description: "For the log or the disk. At 16,384 the node refuses further ones.",
      type: "lines",
      width: 8,
      queries: [{ query: "tsoracle_pending_requests", legend: NODE }],
    },
    {
      title: "Sequences and leases",
      description: "At its limit a new sequence is refused; --max-seq-keys raises it.",
      type: "lines",
      width: 8,
      queries: [
        { query: "max(tsoracle_sequences)", legend: "sequences" },
        { query: "max(tsoracle_sequences_limit)", legend: "limit of sequences" },
        { query: "max(tsoracle_leases)", legend: "leases" },
      ],
    },
    {
      title: "Claims and sessions",
      description:
        "Share of each limit in use. At 100 % new claims are refused. Above 80 % of the sessions or " +
        "their answers, the leader closes the least recently used sessions.",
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
        "From the request for a sequence number or lease until it is durable and applied. Timestamps " +
        "need no commit.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [0.5, 0.99].map((q) => ({
        query: quantile(q, "tsoracle_commit_duration_seconds"),
        legend: `${q * 100} %`,
      })),
    },
    {
      title: "Confirmations",
      description:
        "Before it answers from memory, the leader proves that it still leads: a round trip to the " +
        "nearest follower. Callers of GetTs wait for this.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [0.5, 0.99].map((q) => ({
        query: quantile(q, "tsoracle_confirm_duration_seconds"),
        legend: `${q * 100} %`,
      })),
    },
    {
      title: "Flushes, 99 %",
      description:
        "Until a write is safe on the disk. A local SSD needs less than 10 ms; every commit waits for it.",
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
      title: "Window left",
      description:
        "For how long the node that serves can give out timestamps without its disk. It goes up and " +
        "down, and should never reach 0.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [{ query: "tsoracle_window_remaining_seconds", legend: NODE }],
    },
    {
      title: "Requests that waited for the window",
      description: "Usually 0. Otherwise commits take longer than half of --window-ahead.",
      type: "lines",
      unit: "reqps",
      width: 8,
      queries: [{ query: `rate(tsoracle_window_waits_total${RATE})`, legend: NODE }],
    },
    {
      title: "Delay of the event loop, 99 %",
      description:
        "How late a node reacts. Above 0.1 s it lacks processor time: look for a CPU limit, and for " +
        "other programs on the machine.",
      type: "lines",
      unit: "s",
      width: 8,
      queries: [{ query: 'tsoracle_event_loop_delay_seconds{quantile="0.99"}', legend: NODE }],
    },
  ],
};

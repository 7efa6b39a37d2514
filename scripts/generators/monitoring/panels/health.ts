/** The first dashboard row, with an overview for the on-call engineer. */
import { FAILURES } from "../alerts.ts";
import { DISK_ONLY, LOG_ONLY, NODE, RATE, type Row } from "./panel.ts";

export const healthy: Row = {
  title: "Health",
  panels: [
    {
      title: "Serving nodes",
      description:
        "One node serves requests, and the others redirect clients to it. If the value is 0, " +
        "`tsoracle status` reports the cause.",
      type: "number",
      width: 3,
      queries: [{ query: "sum(tsoracle_serving)" }],
      steps: [
        [0, "red"],
        [1, "green"],
      ],
    },
    {
      title: "Nodes down",
      description:
        "Nodes that Prometheus cannot scrape. A three-node cluster tolerates the loss of one " +
        "node.",
      type: "number",
      width: 3,
      queries: [{ query: "count(up == 0) or vector(0)" }],
      steps: [
        [0, "green"],
        [1, "orange"],
        [2, "red"],
      ],
    },
    {
      title: "Leader",
      description: "The --node-id of the leader, or 0 if no leader is known.",
      type: "number",
      width: 3,
      queries: [{ query: "max(tsoracle_leader_node)" }],
      steps: [
        [0, "red"],
        [1, "text"],
      ],
      without: LOG_ONLY,
    },
    {
      title: "Leader changes (1h)",
      description:
        "Restarting the leader causes one change. Frequent changes indicate slow disks, high " +
        "CPU load or packet loss.",
      type: "number",
      width: 3,
      queries: [{ query: "max(changes((tsoracle_epoch > 0)[1h:]))" }],
      steps: [
        [0, "green"],
        [4, "orange"],
        [10, "red"],
      ],
    },
    {
      title: "Error rate",
      description:
        "The share of calls that failed with a server error. Calls that a follower redirects do " +
        "not count as failures.",
      type: "number",
      unit: "percentunit",
      width: 3,
      queries: [
        {
          query:
            `(sum(rate(tsoracle_calls_total{status=~"${FAILURES}"}${RATE})) or vector(0))` +
            ` / sum(rate(tsoracle_calls_total${RATE}))`,
        },
      ],
      steps: [
        [0, "green"],
        [0.01, "orange"],
        [0.05, "red"],
      ],
    },
    {
      title: "Oldest write",
      description:
        "The age of the oldest pending disk write, normally 0. Above 10 s, the disk is stalled " +
        "and the node is no longer ready.",
      type: "number",
      unit: "s",
      width: 3,
      queries: [{ query: "max(tsoracle_write_in_progress_seconds)" }],
      without: DISK_ONLY,
      steps: [
        [0, "green"],
        [1, "orange"],
        [10, "red"],
      ],
    },
    {
      title: "Lowest free space",
      description:
        "Below 256 MiB, a leader hands over to a node with more space. Below 96 MiB, a node " +
        "stops accepting entries.",
      type: "number",
      unit: "bytes",
      width: 3,
      queries: [{ query: "min(tsoracle_disk_free_bytes)" }],
      without: DISK_ONLY,
      steps: [
        [0, "red"],
        [268_435_456, "orange"],
        [1_073_741_824, "green"],
      ],
    },
    {
      title: "Lowest uptime",
      description:
        "Time since the most recent node start. A value that stays low means that a node keeps " +
        "restarting.",
      type: "number",
      unit: "s",
      width: 3,
      queries: [{ query: "time() - max(process_start_time_seconds)" }],
      steps: [
        [0, "orange"],
        [600, "text"],
      ],
    },
    {
      title: "Serving node",
      description:
        "A gap between two bands is a period without a leader. It is usually too short to be " +
        "visible.",
      type: "states",
      width: 12,
      queries: [{ query: "tsoracle_serving", legend: NODE }],
      states: [
        { value: 0, text: "not serving", color: "blue" },
        { value: 1, text: "serving", color: "green" },
      ],
    },
    {
      title: "Node availability",
      description: "Whether Prometheus can scrape each node.",
      type: "states",
      width: 12,
      queries: [{ query: "up", legend: NODE }],
      states: [
        { value: 0, text: "down", color: "red" },
        { value: 1, text: "up", color: "green" },
      ],
    },
  ],
};

/**
 * What an operator is told about. `critical`: callers are not served, or soon will not be.
 * `warning`: it can wait for the morning.
 *
 * Nodes with the same labels `cluster`, `namespace` and `job` count as one cluster. `up` has no
 * name of ours: a job counts if its name contains "tsoracle".
 */

export interface Alert {
  readonly name: string;
  readonly severity: "critical" | "warning";
  /** How long it must hold: longer than a restart, a leader change or the start of a cluster. */
  readonly for: string;
  readonly query: string;
  /** One line, with the labels of what the query found. */
  readonly summary: string;
  /** What it means for callers, and what to do. */
  readonly description: string;
}

const UP = 'up{job=~".*tsoracle.*"}';
const HUNG = "tsoracle_write_in_progress_seconds > 10";
const CLUSTER = "cluster, namespace, job";
/** Statuses for which the server or its load is the cause. "Not leader" is none of them. */
export const FAILURES = "DEADLINE_EXCEEDED|INTERNAL|RESOURCE_EXHAUSTED|UNAVAILABLE|UNKNOWN";

export const ALERTS: readonly Alert[] = [
  {
    name: "TsoracleNotServing",
    severity: "critical",
    for: "2m",
    query: `max by (${CLUSTER}) (tsoracle_serving or 0 * ${UP}) == 0`,
    summary: "No node of {{ $labels.job }} answers callers",
    description:
      "Clients get no timestamps and no sequence numbers. Start the nodes that are down: a cluster " +
      "needs a majority. If a majority runs, `tsoracle status` says why it has no leader.",
  },
  {
    name: "TsoracleNodeDown",
    severity: "warning",
    for: "5m",
    query: `${UP} == 0`,
    summary: "{{ $labels.instance }} is down",
    description:
      "Prometheus cannot read its metrics: the node has ended, or the metrics port cannot be " +
      "reached. The end of its log says why it ended; then start it again. A cluster of three " +
      "serves with two nodes, but not with one.",
  },
  {
    name: "TsoraclePeerNotConnected",
    severity: "warning",
    for: "5m",
    // a node that is down has an alert of its own
    query: `tsoracle_peer_connected == 0 unless on (${CLUSTER}) up == 0`,
    summary: "{{ $labels.instance }} has no connection to node {{ $labels.peer }}",
    description:
      "All nodes that Prometheus reads are up, so look at what is between these two: the network, a " +
      "firewall, the address in --peers, a certificate. Their logs name the error.",
  },
  {
    name: "TsoraclePeerLags",
    severity: "warning",
    for: "10m",
    query:
      "min_over_time(tsoracle_peer_lag_entries[5m]) > 10000" +
      " and tsoracle_peer_connected == 1 and on (job, instance) tsoracle_serving == 1",
    summary: "Node {{ $labels.peer }} is {{ $value | humanize }} entries behind",
    description:
      "It is connected but does not catch up, so it cannot take over soon. Look for a slow disk, a " +
      "busy processor or a slow network at that node.",
  },
  {
    name: "TsoracleLeaderChangesOften",
    severity: "warning",
    for: "1m",
    // 0 is the time without a leader, and no leader of its own
    query: `max by (${CLUSTER}) (changes((tsoracle_epoch > 0)[30m:])) > 5`,
    summary: "{{ $labels.job }} changed its leader {{ $value }} times in 30 minutes",
    description:
      "Each change holds up callers for a moment. Look for nodes that restart, slow flushes, busy " +
      "processors, and a network that loses packets between the nodes.",
  },
  {
    name: "TsoracleCallsFail",
    severity: "critical",
    for: "5m",
    query:
      `sum by (${CLUSTER}) (rate(tsoracle_calls_total{status=~"${FAILURES}"}[5m]))` +
      ` / sum by (${CLUSTER}) (rate(tsoracle_calls_total[5m])) > 0.05`,
    summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} fail",
    description:
      "Calls that were sent to a node that does not lead are not counted. The dashboard shows the " +
      "statuses. RESOURCE_EXHAUSTED: a limit is reached, or there are more callers than one node can " +
      "serve. Others: see the log of the leader.",
  },
  {
    name: "TsoracleWindowWaits",
    severity: "warning",
    for: "15m",
    query: "rate(tsoracle_window_waits_total[5m]) > 0",
    summary: "Timestamps of {{ $labels.instance }} wait for the disk",
    description:
      "The window of timestamps is extended ahead of need, so no call should wait for it. Commits " +
      "take too long: see the flushes, or give the window more time with --window-ahead.",
  },
  {
    name: "TsoracleFlushesSlow",
    severity: "warning",
    for: "10m",
    query:
      "histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le)" +
      " (rate(tsoracle_flush_duration_seconds_bucket[5m]))) > 0.25",
    summary:
      "1 % of the flushes of {{ $labels.instance }} take over {{ $value | humanizeDuration }}",
    description:
      "Every sequence number waits for a flush. Look for other programs that write to the same disk, " +
      "and for limits of a cloud volume. A local SSD needs less than 10 ms.",
  },
  {
    name: "TsoracleWriteHangs",
    severity: "critical",
    for: "1m",
    query: `${HUNG} and on (job, instance) tsoracle_serving == 1`,
    summary: "A write of {{ $labels.instance }} has hung for {{ $value | humanizeDuration }}",
    description:
      "It is the node that serves, and its disk does not answer: callers wait. Look for errors of the " +
      "disk in the log of the kernel. If the volume does not recover, move the node to another machine; " +
      "in a cluster, stop it, and another node takes over.",
  },
  {
    name: "TsoracleFollowerWriteHangs",
    severity: "warning",
    for: "5m",
    query: `${HUNG} unless on (job, instance) tsoracle_serving == 1`,
    summary: "A write of {{ $labels.instance }} has hung for {{ $value | humanizeDuration }}",
    description:
      "Its disk does not answer. The other nodes serve without it, but not without one more. Look for " +
      "errors of the disk in the log of the kernel, and move the node if the volume does not recover.",
  },
  {
    name: "TsoracleDiskNearlyFull",
    severity: "critical",
    for: "5m",
    query: "tsoracle_disk_free_bytes < 256 * 1024 * 1024",
    summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left",
    description:
      "Make room, or enlarge the volume. A node of a cluster takes no entries with less than 96 MiB; " +
      "a write to a full disk stops any node.",
  },
  {
    name: "TsoracleDiskFullSoon",
    severity: "warning",
    for: "1h",
    // not from the first minutes of a node, in which it creates its files
    query:
      "predict_linear(tsoracle_disk_free_bytes[6h], 24 * 3600) < 0" +
      " and tsoracle_disk_free_bytes offset 1h",
    summary: "The disk of {{ $labels.instance }} will be full within a day",
    description:
      "As free space has shrunk in the last 6 hours. The log of a node stops growing at its next " +
      "snapshot, so look for other files on the volume first.",
  },
  {
    name: "TsoracleStoreFails",
    severity: "critical",
    for: "3m",
    query: `max by (${CLUSTER}, about) (tsoracle_store_warning) == 2`,
    summary: "The store behind {{ $labels.job }} fails, or will soon: {{ $labels.about }}",
    description:
      "`tsoracle status` and the status page say what is wrong with etcd, with the numbers and the " +
      "commands that help. Without a store that takes writes no server can serve.",
  },
  {
    name: "TsoracleStoreNeedsCare",
    severity: "warning",
    for: "15m",
    query: `max by (${CLUSTER}, about) (tsoracle_store_warning) == 1`,
    summary: "The store behind {{ $labels.job }} needs care: {{ $labels.about }}",
    description:
      "It works, and callers are served. `tsoracle status` and the status page say what to change in " +
      "etcd: auto-compaction, its release, a member that is down, or more room for its database.",
  },
  {
    name: "TsoracleSequencesNearLimit",
    severity: "warning",
    for: "15m",
    query: "tsoracle_sequences / tsoracle_sequences_limit > 0.9",
    summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its sequences",
    description:
      "At the limit, requests for a new sequence fail; those in use go on. Raise --max-seq-keys on " +
      "every node, or find the caller that makes a new key for each request.",
  },
  {
    name: "TsoracleClaimsNearLimit",
    severity: "warning",
    for: "5m",
    query: "tsoracle_claims / tsoracle_claims_limit >= 0.8",
    summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its claims",
    description:
      "At the limit, every request with a new claim fails. Raise --claims-max on every node, or let " +
      "old claims expire with --claim-retention. If retention is on, look for claims-kept in the log.",
  },
  {
    name: "TsoracleSessionsNearLimit",
    severity: "warning",
    for: "15m",
    // Eviction holds both tables at or just below 80 %, so the gauges alone may never reach it.
    query:
      "tsoracle_sessions / (tsoracle_sessions_limit > 0) >= 0.8" +
      " or tsoracle_session_answers / tsoracle_session_answers_limit >= 0.8" +
      " or rate(tsoracle_sessions_evicted_total[10m]) > 0",
    summary: "Sessions or their answers on {{ $labels.instance }} are at 80% of the limit",
    description:
      "The leader closes the least recently used sessions. Calls are still served, but error.claim " +
      "expires sooner. Look for a client that aborts many calls, or raise --sessions-max.",
  },
  {
    name: "TsoracleFileDescriptorsNearLimit",
    severity: "warning",
    for: "10m",
    query: "process_open_fds / process_max_fds > 0.8 and on (job, instance) tsoracle_build_info",
    summary:
      "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors",
    description:
      "At the limit, new connections are refused. Raise the limit (LimitNOFILE= under systemd), or find " +
      "the client that opens so many connections.",
  },
  {
    name: "TsoracleEventLoopSlow",
    severity: "warning",
    for: "10m",
    query: 'tsoracle_event_loop_delay_seconds{quantile="0.99"} > 0.2',
    summary: "{{ $labels.instance }} reacts {{ $value | humanizeDuration }} late",
    description:
      "The process does not get enough processor time, and the cluster may take its leader for dead. " +
      "Look for a CPU limit of the container and for other programs on the machine.",
  },
  {
    name: "TsoracleRestartsOften",
    severity: "warning",
    for: "1m",
    // a node that is down between two restarts counts, too
    query:
      "changes(process_start_time_seconds[1h]) > 3" +
      " and on (job, instance) last_over_time(tsoracle_build_info[1h])",
    summary: "{{ $labels.instance }} restarted {{ $value }} times in an hour",
    description:
      "Look at the end of the log before each start. A node that stops by itself says why; without a " +
      "reason, something killed it: the kernel for its memory, or a liveness probe.",
  },
  {
    name: "TsoracleLogLinesDropped",
    severity: "warning",
    for: "5m",
    query: "increase(tsoracle_log_lines_dropped_total[10m]) > 0",
    summary: "{{ $labels.instance }} dropped lines of its log",
    description:
      "Whatever reads its stderr is too slow, so the log has gaps. Callers are not affected. Look at the " +
      "log collector, or log less with --log warn.",
  },
];

/**
 * The alert rules. A `critical` alert means that requests are failing, soon will, or may return
 * wrong results. A `warning` can wait until working hours.
 *
 * Nodes with the same `cluster`, `namespace` and `job` labels form one cluster. The `up` metric
 * exists for all targets, so the rules select it by a job name that contains "tsoracle".
 */

import { EXPIRY_WARNING } from "../../../src/server/findings/certificates.ts";
import { FREE_BYTES_MIN, SLOW_FLUSH_MS } from "../../../src/server/findings/disk.ts";
import { HANGING_WRITE_MS } from "../../../src/server/findings/readiness.ts";
import { DESCRIPTORS_SHARE } from "../../../src/server/monitoring/measured-findings.ts";
import { ARCHIVE_ADVICE } from "../../../src/server/rpc/archive-diagnosis.ts";
import {
  CONSUMER_LIMITS,
  MEMORY_ADVICE,
  STATE_FULL_SHARE,
} from "../../../src/server/rpc/machine-diagnosis.ts";

export interface Alert {
  readonly name: string;
  readonly severity: "critical" | "warning";
  /** How long the condition must hold. Must outlast a restart, an election or cluster startup. */
  readonly for: string;
  readonly query: string;
  /** A one-line template that can use the labels and the value of the query's result. */
  readonly summary: string;
  /** The impact on clients, and the recommended action. */
  readonly description: string;
}

const UP = 'up{job=~".*tsoracle.*"}';
const HUNG = `tsoracle_write_in_progress_seconds > ${HANGING_WRITE_MS / 1_000}`;
const CERTIFICATE_LEFT = "tsoracle_certificate_expiry_timestamp_seconds - time()";
const CLUSTER = "cluster, namespace, job";
/** Selects the node that enforces the limits. The state of another node may be out of date. */
const SERVING = "tsoracle_serving == 1";
/** Statuses that indicate a server failure or overload. Redirects to the leader are excluded. */
export const FAILURES = "DEADLINE_EXCEEDED|INTERNAL|RESOURCE_EXHAUSTED|UNAVAILABLE|UNKNOWN";

export const ALERTS: readonly Alert[] = [
  {
    name: "TsoracleNotServing",
    severity: "critical",
    for: "2m",
    query: `max by (${CLUSTER}) (tsoracle_serving or 0 * ${UP}) == 0`,
    summary: "No node of {{ $labels.job }} is serving requests",
    description:
      "Clients cannot get timestamps or sequence numbers. Start any nodes that are down, " +
      "because a cluster needs a majority. If a majority is running, `tsoracle status` reports " +
      "why there is no leader.",
  },
  {
    name: "TsoracleTargetsGone",
    severity: "critical",
    for: "2m",
    // A pod without an address is not a target, so its `up` series ends instead of becoming 0.
    query: `max by (${CLUSTER}) (max_over_time(${UP}[1d])) unless on (${CLUSTER}) ${UP}`,
    summary: "All nodes of {{ $labels.job }} have disappeared from service discovery",
    description:
      "Prometheus has no node to scrape, so clients are probably not being served. In " +
      "Kubernetes, check for pods that are missing or pending. The alert ends after a day. If " +
      "you removed the deployment on purpose, silence it until then.",
  },
  {
    name: "TsoracleNodeDown",
    severity: "warning",
    for: "5m",
    query: `${UP} == 0`,
    summary: "{{ $labels.instance }} is down",
    description:
      "Prometheus cannot scrape the node: the process has exited, or its metrics port is " +
      "unreachable. Check the end of its log for the cause, then restart it. A three-node " +
      "cluster stays available with two nodes, but not with one.",
  },
  {
    name: "TsoraclePeerNotConnected",
    severity: "warning",
    for: "5m",
    // TsoracleNodeDown already covers a peer that is down.
    query: `tsoracle_peer_connected == 0 unless on (${CLUSTER}) up == 0`,
    summary: "{{ $labels.instance }} has no connection to node {{ $labels.peer }}",
    description:
      "All scraped nodes are up, so check the path between these two: the network, firewalls, " +
      "the certificates, and the address in --peers or an application's peers. The logs of both " +
      "nodes contain the error.",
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
      "The node is connected but is not catching up, so it cannot take over quickly. Check it " +
      "for a slow disk, high CPU load or a slow network.",
  },
  {
    name: "TsoracleDataOutdated",
    severity: "critical",
    for: "1m",
    query: `max by (${CLUSTER}) (tsoracle_finding{finding_code="data-outdated"}) > 0`,
    summary: "{{ $labels.job }} runs on data that is older than one of its archives",
    description:
      "It refuses commands and numbers. `tsoracle status` names the archive, and how to restore it.",
  },
  {
    name: "TsoracleTooFewVoters",
    severity: "warning",
    for: "15m",
    query: `max by (${CLUSTER}) (tsoracle_finding{finding_code="too-few-voters"}) > 0`,
    summary: "{{ $labels.job }} has learners, but too few voters to survive a failure",
    description:
      "Learners do not count towards a majority, so the service stops if one voter fails. " +
      "`tsoracle status` prints the commands that promote them.",
  },
  {
    name: "TsoracleFindingPersists",
    severity: "warning",
    // The specific alerts fire earlier, and a restart with a large snapshot has time to finish.
    for: "30m",
    // Not aggregated, because a rolling restart passes one finding from node to node.
    query: "tsoracle_finding > 0",
    summary: "{{ $labels.instance }} has reported {{ $labels.finding_code }} for 30 minutes",
    description:
      "`tsoracle status` and the status page show the problem and what to do. This alert covers " +
      "every warning and urgent finding, including those without a specific alert, such as " +
      "failing snapshots on your own log.",
  },
  {
    name: "TsoracleLeaderChangesOften",
    severity: "warning",
    for: "1m",
    // Epoch 0 means that there is no leader, which must not count as a change.
    query: `max by (${CLUSTER}) (changes((tsoracle_epoch > 0)[30m:])) > 5`,
    summary: "{{ $labels.job }} changed its leader {{ $value }} times in 30 minutes",
    description:
      "Each leader change briefly delays calls. Check for node restarts, slow flushes, high CPU " +
      "load and packet loss between the nodes.",
  },
  {
    name: "TsoracleCallsFail",
    severity: "critical",
    for: "5m",
    query:
      `sum by (${CLUSTER}) (rate(tsoracle_calls_total{status=~"${FAILURES}"}[5m]))` +
      ` / sum by (${CLUSTER}) (rate(tsoracle_calls_total[5m])) > 0.05`,
    summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.job }} are failing",
    description:
      "The dashboard shows the failures by status. RESOURCE_EXHAUSTED means that a limit was " +
      "reached or the leader is overloaded. For other statuses, check the log of the leader. " +
      "Calls that a follower redirects do not count as failures.",
  },
  {
    name: "TsoracleWindowWaits",
    severity: "warning",
    for: "15m",
    query: "rate(tsoracle_window_waits_total[5m]) > 0",
    summary: "Timestamp requests on {{ $labels.instance }} are waiting for the disk",
    description:
      "The timestamp window is extended in advance, so calls should never wait for it. Commits " +
      "are too slow. Check the flush latency, or raise --window-ahead.",
  },
  {
    name: "TsoracleFlushesSlow",
    severity: "warning",
    for: "10m",
    query:
      "histogram_quantile(0.99, sum by (cluster, namespace, job, instance, le)" +
      ` (rate(tsoracle_flush_duration_seconds_bucket[5m]))) > ${SLOW_FLUSH_MS / 1_000}`,
    summary: "The p99 flush latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}",
    description:
      "Every sequence request waits for a flush, which should take less than 10 ms on a local " +
      "SSD. Check for other programs that write to the same disk, and for throttling of a cloud " +
      "volume.",
  },
  {
    name: "TsoracleWriteHangs",
    severity: "critical",
    for: "1m",
    query: `${HUNG} and on (job, instance) tsoracle_serving == 1`,
    summary:
      "A write on {{ $labels.instance }} has been stalled for {{ $value | humanizeDuration }}",
    description:
      "The disk of the leader is not responding, so calls are blocked. Check the kernel log for " +
      "disk errors. In a cluster, stop the node so that another one takes over. If the volume " +
      "does not recover, move the node to another machine.",
  },
  {
    name: "TsoracleFollowerWriteHangs",
    severity: "warning",
    for: "5m",
    query: `${HUNG} unless on (job, instance) tsoracle_serving == 1`,
    summary:
      "A write on {{ $labels.instance }} has been stalled for {{ $value | humanizeDuration }}",
    description:
      "The disk of a follower is not responding. A three-node cluster keeps serving, but cannot " +
      "tolerate another failure. Check the kernel log for disk errors, and move the node if the " +
      "volume does not recover.",
  },
  {
    name: "TsoracleDiskNearlyFull",
    severity: "critical",
    for: "5m",
    query: `tsoracle_disk_free_bytes < ${FREE_BYTES_MIN / 2 ** 20} * 1024 * 1024`,
    summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space",
    description:
      "Free up space or enlarge the volume. A cluster node stops accepting entries below 96 " +
      "MiB, and any server exits if a write fails because the disk is full.",
  },
  {
    name: "TsoracleDiskFullSoon",
    severity: "warning",
    for: "1h",
    // Skips the first hour of a node, because creating its files would skew the prediction.
    query:
      "predict_linear(tsoracle_disk_free_bytes[6h], 24 * 3600) < 0" +
      " and tsoracle_disk_free_bytes offset 1h",
    summary: "The disk of {{ $labels.instance }} will be full within a day",
    description:
      "The prediction is based on the last 6 hours. The replicated log stops growing at the " +
      "next snapshot, so check for other files on the volume first.",
  },
  {
    name: "TsoracleStoreUnavailable",
    severity: "warning",
    for: "1m",
    // TsoracleNotServing is the critical alert if this affects all servers.
    query: "tsoracle_store_unavailable == 1",
    summary: "{{ $labels.instance }} cannot use its store",
    description:
      "The server neither serves nor can take over. `tsoracle status`, the status page and " +
      "tsoracle_store_error_info show the last error of etcd or PostgreSQL. The server resumes " +
      "automatically once the cause is fixed.",
  },
  {
    name: "TsoracleStoreFails",
    severity: "critical",
    for: "3m",
    query: `max by (${CLUSTER}, about) (tsoracle_store_warning) == 2`,
    summary: "The store of {{ $labels.job }} is failing or about to fail: {{ $labels.about }}",
    description:
      "No server can serve requests unless the store accepts writes. `tsoracle status` and the " +
      "status page show the problem and the commands to fix it.",
  },
  {
    name: "TsoracleStoreNeedsCare",
    severity: "warning",
    for: "15m",
    query: `max by (${CLUSTER}, about) (tsoracle_store_warning) == 1`,
    summary: "The store of {{ $labels.job }} needs attention: {{ $labels.about }}",
    description:
      "Requests are still being served. `tsoracle status` and the status page show what to fix " +
      "in etcd or PostgreSQL, such as a setting, the version, or a member that is down.",
  },
  {
    name: "TsoracleReplicasDiffer",
    severity: "critical",
    for: "1m",
    // An outvoted node stops, after which the others may report the difference only briefly.
    query: `max by (${CLUSTER}, state_machine) (max_over_time(tsoracle_machine_differing_replicas[15m])) > 0`,
    summary: "The replicas of {{ $labels.state_machine }} in {{ $labels.job }} differ",
    description:
      "The nodes may return different results. The log event replicas-differ names the nodes, " +
      "the range of slots and the likely cause. Take a backup on each node before you restart " +
      "it, then replace the nodes that differ from the majority.",
  },
  {
    name: "TsoracleMigrationFails",
    severity: "warning",
    for: "5m",
    query: `max by (${CLUSTER}, state_machine) (tsoracle_machine_migration_failed) == 1`,
    summary: "The migration of {{ $labels.state_machine }} in {{ $labels.job }} is failing",
    description:
      "No data has changed, and the active version is still served, but commands that only the " +
      "new version has are refused. `tsoracle status` shows the error. Fix `migrate`, and deploy " +
      "the fix to every node.",
  },
  {
    name: "TsoracleConsumerStalled",
    severity: "warning",
    for: "5m",
    query:
      `max by (${CLUSTER}, state_machine, state_consumer) (tsoracle_machine_consumer_failing == 1 ` +
      `or tsoracle_machine_consumer_lag_seconds >= ${CONSUMER_LIMITS.lagMs / 1_000} ` +
      `or tsoracle_machine_consumer_retention_ratio >= ${CONSUMER_LIMITS.retentionUsed})`,
    summary: "Consumer {{ $labels.state_consumer }} in {{ $labels.job }} is failing or far behind",
    description:
      "`tsoracle status` shows its error, its lag and any rebuild. Fix it before the feed reaches " +
      "its limit, at which the machine refuses commands. If no node runs it any more, call `node.removeConsumer`.",
  },
  {
    name: "TsoracleArchiveFails",
    severity: "warning",
    for: "5m",
    // Each node may have a separate archive, so a healthy one must not hide a failing one.
    query: "tsoracle_archive_failing == 1",
    summary: "The archive of {{ $labels.instance }} is failing or far behind",
    description: `\`tsoracle status\` shows the cause. ${ARCHIVE_ADVICE}`,
  },
  {
    name: "TsoracleStateLarge",
    severity: "warning",
    for: "15m",
    query: `max by (${CLUSTER}) (tsoracle_state_bytes / tsoracle_state_warning_bytes) >= 1`,
    summary: "The state of {{ $labels.job }} is outgrowing its memory",
    description: `A member that falls behind may have no room for a snapshot. ${MEMORY_ADVICE}`,
  },
  {
    name: "TsoracleStateFull",
    severity: "critical",
    for: "2m",
    query: `max by (${CLUSTER}) (tsoracle_state_bytes / tsoracle_state_limit_bytes) >= ${STATE_FULL_SHARE}`,
    summary: "The state of {{ $labels.job }} is at {{ $value | humanizePercentage }} of its limit",
    description: `At the limit, commands that grow the state fail, while reads and deletes keep working. ${MEMORY_ADVICE}`,
  },
  {
    name: "TsoracleSequencesNearLimit",
    severity: "warning",
    for: "15m",
    query: "tsoracle_sequences / tsoracle_sequences_limit > 0.8",
    summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its sequence limit",
    description:
      "At the limit, requests for a new sequence fail, while existing sequences keep working. " +
      "Raise --max-seq-keys, or an application's oracle.limits.maxKeys, on every node, or look " +
      "for a client that creates a new key for each request.",
  },
  {
    name: "TsoracleSequencesExhausted",
    severity: "critical",
    for: "1m",
    query: `max by (${CLUSTER}) (tsoracle_sequences >= tsoracle_sequences_limit and ${SERVING})`,
    summary: "{{ $labels.job }} has reached its sequence limit",
    description:
      "Requests for a new sequence fail, while existing sequences keep working. Restart the " +
      "nodes one at a time with a higher --max-seq-keys, or an application's " +
      "oracle.limits.maxKeys. Sequences cannot be deleted, so at the highest setting, put new " +
      "ones on another cluster.",
  },
  {
    name: "TsoracleClaimsNearLimit",
    severity: "warning",
    for: "5m",
    query: "tsoracle_claims / tsoracle_claims_limit >= 0.8",
    summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its claim limit",
    description:
      "At the limit, every request with a new claim fails. Raise --claims-max on every node. To " +
      "expire old claims, also set --claim-retention, with --date-claims-on-arrival if any " +
      "caller sends no since. If retention is already enabled, look for " +
      "claims-kept in the log.",
  },
  {
    name: "TsoracleClaimsExhausted",
    severity: "critical",
    for: "1m",
    // Expiry frees some room every minute, so a server that refuses claims is not always full.
    query:
      `max by (${CLUSTER}) ` +
      `(max_over_time(tsoracle_claims[5m]) >= tsoracle_claims_limit and ${SERVING})`,
    summary: "{{ $labels.job }} has reached its claim limit",
    description:
      "Requests with a new claim fail, while stored claims still return their numbers. Restart " +
      "the nodes one at a time with a higher --claims-max, or an application's " +
      "oracle.claims.max. Retention alone may not make room immediately. `tsoracle status` " +
      "explains how to choose it.",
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
    summary: "Sessions or their stored responses on {{ $labels.instance }} are at 80% of the limit",
    description:
      "The leader is evicting the least recently used sessions. Calls are still served, but " +
      "error.claim expires sooner. Look for a client that aborts many calls, or raise " +
      "--sessions-max, or an application's oracle.claims.maxSessions.",
  },
  {
    name: "TsoracleFileDescriptorsNearLimit",
    severity: "warning",
    for: "10m",
    query: `process_open_fds / process_max_fds > ${DESCRIPTORS_SHARE} and on (job, instance) tsoracle_build_info`,
    summary:
      "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its open file limit",
    description:
      "At the limit, new connections are refused. Raise the limit (LimitNOFILE= under systemd), " +
      "or look for a client that opens too many connections.",
  },
  {
    name: "TsoracleEventLoopSlow",
    severity: "warning",
    for: "10m",
    query: 'tsoracle_event_loop_delay_seconds{quantile="0.99"} > 0.2',
    summary:
      "The p99 event loop delay of {{ $labels.instance }} is {{ $value | humanizeDuration }}",
    description:
      "The process is not getting enough CPU time, which can cause unnecessary elections. Check " +
      "the CPU limit of the container and other programs on the machine.",
  },
  {
    name: "TsoracleRestartsOften",
    severity: "warning",
    for: "1m",
    // `last_over_time` includes a node that is currently down between two restarts.
    query:
      "changes(process_start_time_seconds[1h]) > 3" +
      " and on (job, instance) last_over_time(tsoracle_build_info[1h])",
    summary: "{{ $labels.instance }} restarted {{ $value }} times in an hour",
    description:
      "Check the log before each restart. A node that exits because of a failure logs the " +
      "reason. If there is none, the process was killed, for example by the OOM killer or after " +
      "a failed liveness probe.",
  },
  {
    name: "TsoracleCertificateExpiresSoon",
    severity: "warning",
    for: "5m",
    query:
      `${CERTIFICATE_LEFT} > 0 < ${EXPIRY_WARNING.days} * 86400` +
      ` < ${EXPIRY_WARNING.share} * tsoracle_certificate_lifetime_seconds`,
    summary:
      "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
    description:
      "New connections will fail once it has expired. `tsoracle status` names the certificate and " +
      "its option. If it has been renewed already, the node's log says why it refuses the new files.",
  },
  {
    name: "TsoracleCertificateExpired",
    severity: "critical",
    for: "1m",
    query: `${CERTIFICATE_LEFT} <= 0`,
    summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} has expired",
    description:
      "Open connections continue, but new ones that depend on the certificate fail. Renew it, or " +
      "remove it from its file if it is no longer needed. `tsoracle status` or the status page names it.",
  },
  {
    name: "TsoracleReloadFails",
    severity: "warning",
    for: "5m",
    query: "tsoracle_reload_failed == 1",
    summary: "{{ $labels.instance }} refuses its changed {{ $labels.files }} files",
    description:
      "The previous certificates, password or access rules stay in use, so a revoked token still " +
      "works. The log has the reason. Correct the files before the node restarts.",
  },
  {
    name: "TsoracleLogLinesDropped",
    severity: "warning",
    for: "5m",
    query: "increase(tsoracle_log_lines_dropped_total[10m]) > 0",
    summary: "{{ $labels.instance }} dropped log lines",
    description:
      "The process that reads stderr is too slow, so the log has gaps. Calls are not affected. " +
      "Check the log collector, or reduce the output with --log warn.",
  },
];

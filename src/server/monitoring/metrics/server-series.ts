/** Metrics that every server reports, regardless of its driver. */
import { type Epoch, epochParts } from "../../../lib/base/epoch.ts";
import { knownLeader } from "../../findings/leader.ts";
import type { Series } from "./series-types.ts";

const SEVERITY_VALUES = { note: 0, warning: 1, urgent: 2 };

export const SERVER_SERIES: readonly Series[] = [
  {
    name: "tsoracle_build_info",
    type: "gauge",
    help: "Always 1; the label contains this server's version.",
    labels: ["version"],
    read: ({ server }) => [{ labels: { version: server.version }, value: 1 }],
  },
  {
    name: "tsoracle_serving",
    type: "gauge",
    help: "1 if this node is serving requests as the leader, otherwise 0.",
    read: ({ server }) => (server.serving ? 1 : 0),
  },
  {
    name: "tsoracle_finding",
    type: "gauge",
    help: "This node's current findings by code: 0 for a note, 1 for a warning, 2 if it is urgent.",
    labels: ["finding_code"],
    read: ({ server: { findings = [] } }) => {
      // The most urgent finding of a code comes first, and must be the one that remains.
      const severities = new Map(
        findings.toReversed().map(({ code, severity }) => [code, severity]),
      );
      return [...severities].map(([code, severity]) => ({
        labels: { finding_code: code },
        value: SEVERITY_VALUES[severity],
      }));
    },
  },
  {
    name: "tsoracle_leader_node",
    type: "gauge",
    help: "ID of the leader according to this node; 0 if no leader is known.",
    read: ({ server }) => server.log && (knownLeader(server)?.node ?? 0),
  },
  {
    name: "tsoracle_epoch",
    type: "gauge",
    help: "A number that increases with every new leader, because a gauge cannot hold the epoch itself; 0 if none is known.",
    read: ({ server }) => (server.epoch === undefined ? 0 : toGauge(server.epoch)),
  },
  {
    name: "tsoracle_calls_total",
    type: "counter",
    help: "Completed calls, by method and gRPC status.",
    labels: ["method", "status"],
    read: ({ server }) =>
      server.calls.map(({ method, status, count }) => ({
        labels: { method, status },
        value: count,
      })),
  },
  {
    name: "tsoracle_pending_requests",
    type: "gauge",
    help: "Calls waiting for the log or the disk.",
    read: ({ server }) => server.pending,
  },
  {
    name: "tsoracle_connections",
    type: "gauge",
    help: "Open client connections.",
    read: ({ server }) => server.connections,
  },
  {
    name: "tsoracle_connections_refused_total",
    type: "counter",
    help: "Client connections refused because too many were open.",
    read: ({ server }) => server.connectionsRefused,
  },
  {
    name: "tsoracle_http_requests_total",
    type: "counter",
    help: "Answered requests of the HTTP API, by HTTP status.",
    labels: ["code"],
    read: ({ server: { httpResponses } }) =>
      httpResponses &&
      [...httpResponses].map(([code, value]) => ({ labels: { code: `${code}` }, value })),
  },
  {
    name: "tsoracle_access_refusals_total",
    type: "counter",
    help: "Calls refused by the access rules, as unauthenticated (without a user) or denied.",
    labels: ["user", "reason"],
    read: ({ server }) =>
      server.accessRefusals?.map(({ user, reason, count }) => ({
        labels: { user, reason },
        value: count,
      })),
  },
  {
    name: "tsoracle_reload_failed",
    type: "gauge",
    help: "1 while changed files (such as access, tls or peer-tls) are refused and their previous contents stay in use, otherwise 0.",
    labels: ["files"],
    read: ({ process }) =>
      process.reloads?.map(({ name, hasFailed }) => ({
        labels: { files: name },
        value: hasFailed ? 1 : 0,
      })),
  },
  {
    name: "tsoracle_certificate_expiry_timestamp_seconds",
    type: "gauge",
    help: "Earliest expiry among the certificates for one use, such as server or peer-ca, in seconds since the Unix epoch.",
    labels: ["use"],
    read: ({ server }) =>
      server.certificates?.map(({ use, expiresAtMs }) => ({
        labels: { use },
        value: expiresAtMs / 1000,
      })),
  },
  {
    name: "tsoracle_certificate_lifetime_seconds",
    type: "gauge",
    help: "Total validity period of the certificate that expires first, in seconds.",
    labels: ["use"],
    read: ({ server }) =>
      server.certificates?.map(({ use, validFromMs, expiresAtMs }) => ({
        labels: { use },
        value: (expiresAtMs - validFromMs) / 1000,
      })),
  },
  {
    name: "tsoracle_window_remaining_seconds",
    type: "gauge",
    help: "Time left in the timestamp window, in seconds; 0 if this node is not serving.",
    read: ({ server }) => server.windowLeftMs / 1000,
  },
  {
    name: "tsoracle_window_waits_total",
    type: "counter",
    help: "GetTs calls that waited for an extension of the timestamp window.",
    read: ({ server }) => server.counters.waitedForExtension,
  },
  {
    name: "tsoracle_high_water_timestamp_seconds",
    type: "gauge",
    help: "Latest time up to which timestamps may have been granted, in seconds since the Unix epoch.",
    read: ({ server }) => server.highWaterMs / 1000,
  },
  {
    name: "tsoracle_sequences",
    type: "gauge",
    help: "Stored sequences.",
    read: ({ server }) => server.sequences,
  },
  {
    name: "tsoracle_sequences_limit",
    type: "gauge",
    help: "Maximum number of sequences; at the limit, calls for new keys are refused.",
    read: ({ server }) => server.maxSequences,
  },
  {
    name: "tsoracle_leases",
    type: "gauge",
    help: "Stored leases.",
    read: ({ server }) => server.leases,
  },
  {
    name: "tsoracle_claims",
    type: "gauge",
    help: "Stored claims.",
    read: ({ server }) => server.claims?.claims ?? 0,
  },
  {
    name: "tsoracle_claims_limit",
    type: "gauge",
    help: "Maximum number of claims; absent before the first claim or session.",
    read: ({ server }) => server.claims?.maxClaims,
  },
  {
    name: "tsoracle_sessions",
    type: "gauge",
    help: "Open sequence sessions.",
    read: ({ server }) => server.claims?.sessions ?? 0,
  },
  {
    name: "tsoracle_sessions_limit",
    type: "gauge",
    help: "Maximum number of sessions; absent before the first claim or session.",
    read: ({ server }) => server.claims?.maxSessions,
  },
  {
    name: "tsoracle_session_answers",
    type: "gauge",
    help: "Answers that sessions keep so that requests can be retried.",
    read: ({ server }) => server.claims?.answers ?? 0,
  },
  {
    name: "tsoracle_session_answers_limit",
    type: "gauge",
    help: "Maximum number of answers that sessions keep; absent before the first claim or session.",
    read: ({ server }) => server.claims?.maxAnswers,
  },
  {
    name: "tsoracle_sessions_evicted_total",
    type: "counter",
    help: "Sessions that this node closed because sessions or answers exceeded 80% of their limit.",
    read: ({ server }) => server.counters.sessionsEvicted,
  },
  {
    name: "tsoracle_commit_duration_seconds",
    type: "histogram",
    help: "Time from proposing a command until it is durable and applied on this node, in seconds.",
    read: ({ server }) => server.commits,
  },
  {
    name: "tsoracle_confirm_duration_seconds",
    type: "histogram",
    help: "Time to confirm leadership before responding from memory, in seconds.",
    read: ({ server }) => server.confirmations,
  },
  {
    name: "tsoracle_flush_duration_seconds",
    type: "histogram",
    help: "Duration of disk writes, including the flush, in seconds.",
    read: ({ server }) => server.disk?.flushes,
  },
  {
    name: "tsoracle_write_in_progress_seconds",
    type: "gauge",
    help: "Age of the disk write in progress, in seconds; 0 if there is none.",
    read: ({ server }) => server.disk && server.disk.writingForMs / 1000,
  },
  {
    name: "tsoracle_disk_free_bytes",
    type: "gauge",
    help: "Free space on the data directory's disk, in bytes.",
    read: ({ server }) => server.disk?.freeBytes,
  },
];

/** Returns the ballot's round in a cluster, or the number of starts of a single server. */
export function toGauge(epoch: Epoch): number {
  const { hi, lo } = epochParts(epoch);
  // A restored single server counts its starts in the lowest 16 bits, which are 0 in a ballot.
  return Number(hi > 0n ? hi + (lo & 0xffffn) : lo);
}

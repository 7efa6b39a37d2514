/** What a server reports, whatever it keeps its state in. */
import { epochNumber, knownLeader } from "../leader.ts";
import type { Series } from "./series-types.ts";

export const SERVER_SERIES: readonly Series[] = [
  {
    name: "tsoracle_build_info",
    type: "gauge",
    help: "Always 1; the label has the release of this server.",
    labels: ["version"],
    read: ({ server }) => [{ labels: { version: server.version }, value: 1 }],
  },
  {
    name: "tsoracle_serving",
    type: "gauge",
    help: "1 while this node answers callers, otherwise 0.",
    read: ({ server }) => (server.serving ? 1 : 0),
  },
  {
    name: "tsoracle_leader_node",
    type: "gauge",
    help: "Number of the node that leads, as this node knows it; 0 if it knows none.",
    read: ({ server }) => server.log && (knownLeader(server)?.node ?? 0),
  },
  {
    name: "tsoracle_epoch",
    type: "gauge",
    help: "Number of the current leadership, which grows with every new leader; 0 if none is known.",
    read: ({ server }) => (server.epoch === undefined ? 0 : Number(epochNumber(server.epoch))),
  },
  {
    name: "tsoracle_calls_total",
    type: "counter",
    help: "Calls that have ended, by method and gRPC status.",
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
    help: "Calls that wait for the log or the disk.",
    read: ({ server }) => server.pending,
  },
  {
    name: "tsoracle_connections",
    type: "gauge",
    help: "Open connections of clients.",
    read: ({ server }) => server.connections,
  },
  {
    name: "tsoracle_connections_refused_total",
    type: "counter",
    help: "Connections of clients that were refused because too many were open.",
    read: ({ server }) => server.connectionsRefused,
  },
  {
    name: "tsoracle_window_remaining_seconds",
    type: "gauge",
    help: "How far this node can grant timestamps from memory, in seconds; 0 if it does not serve.",
    read: ({ server }) => server.windowLeftMs / 1000,
  },
  {
    name: "tsoracle_window_waits_total",
    type: "counter",
    help: "GetTs calls that waited for an extension of the window of timestamps.",
    read: ({ server }) => server.counters.waitedForExtension,
  },
  {
    name: "tsoracle_high_water_timestamp_seconds",
    type: "gauge",
    help: "Latest time up to which timestamps may have been granted, in seconds since 1970.",
    read: ({ server }) => server.highWaterMs / 1000,
  },
  {
    name: "tsoracle_sequences",
    type: "gauge",
    help: "Sequences on record.",
    read: ({ server }) => server.sequences,
  },
  {
    name: "tsoracle_sequences_limit",
    type: "gauge",
    help: "Sequences that there can be: a call for one more is refused.",
    read: ({ server }) => server.maxSequences,
  },
  {
    name: "tsoracle_leases",
    type: "gauge",
    help: "Leases on record.",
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
    help: "Open client sessions.",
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
    help: "Maximum number of such answers; absent before the first claim or session.",
    read: ({ server }) => server.claims?.maxAnswers,
  },
  {
    name: "tsoracle_sessions_evicted_total",
    type: "counter",
    help: "Sessions that this node closed because sessions or answers exceeded 80 % of their limit.",
    read: ({ server }) => server.counters.sessionsEvicted,
  },
  {
    name: "tsoracle_commit_duration_seconds",
    type: "histogram",
    help: "Time from the proposal of a command until it is durable and applied here, in seconds.",
    read: ({ server }) => server.commits,
  },
  {
    name: "tsoracle_confirm_duration_seconds",
    type: "histogram",
    help: "Time to prove that this node still leads, before it answers from memory, in seconds.",
    read: ({ server }) => server.confirmations,
  },
  {
    name: "tsoracle_flush_duration_seconds",
    type: "histogram",
    help: "Duration of writes to the disk with their flush, in seconds.",
    read: ({ server }) => server.disk?.flushes,
  },
  {
    name: "tsoracle_write_in_progress_seconds",
    type: "gauge",
    help: "Age of the write to the disk that is under way, in seconds; 0 if there is none.",
    read: ({ server }) => server.disk && server.disk.writingForMs / 1000,
  },
  {
    name: "tsoracle_disk_free_bytes",
    type: "gauge",
    help: "Free space of the disk with the data, in bytes.",
    read: ({ server }) => server.disk?.freeBytes,
  },
];

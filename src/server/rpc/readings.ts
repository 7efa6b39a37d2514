/** A server's counters and measurements since it started. */

import type { Epoch } from "../../lib/base/epoch.ts";
import type { DiskReadings, Histogram, RecentValues } from "../../lib/base/measures.ts";
import type { Listener } from "../../lib/grpc/listener.ts";
import { type CertificateExpiry, listExpiries } from "../../lib/net/expiry.ts";
import type { LogStatus } from "../../log-status.ts";
import { ANSWERS_MAX } from "../../oracle/rules/claims/rules.ts";
import type { StoreStatus } from "../../oracle/store-status.ts";
import type { AccessRefusals } from "../access/control.ts";
import type { Finding } from "../findings/finding.ts";
import { listFindings } from "../findings/list.ts";
import type { Serving } from "../requests/serving.ts";
import type { CallCount, Counters, ExtensionsIgnored, Measures } from "../shared/measures.ts";

/**
 * A server's current state and metrics. The nested counters and histograms are live objects, so
 * copy any values that you want to keep.
 */
export interface ServerReadings {
  readonly version: string;
  /** When the server started, in ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** Whether this node is answering requests as the leader. */
  readonly serving: boolean;
  readonly role: "leader" | "follower" | "unknown";
  /** The leader's epoch, if known. */
  readonly epoch: Epoch | undefined;
  /** The leader's client address, if another node is the leader. */
  readonly leaderEndpoint: string | undefined;
  readonly counters: Readonly<Counters>;
  readonly requests: RequestCounts;
  readonly calls: readonly CallCount[];
  /** The number of requests waiting for the driver. */
  readonly pending: number;
  /** The number of open client connections on the `listen` port. */
  readonly connections: number;
  readonly connectionsRefused: number;
  /** How much of the timestamp window is left, in ms, or 0 if this node is not serving. */
  readonly windowLeftMs: number;
  readonly highWaterMs: number;
  /**
   * How far the high water is ahead of the clock, which is negative after a long pause, and the most
   * that the settings explain. Absent unless this node serves.
   */
  readonly lead?: { readonly leadMs: number; readonly explainedMs: number } | undefined;
  readonly sequences: number;
  readonly maxSequences: number | undefined;
  readonly leases: number;
  /** Absent until the first claim or session has been stored. */
  readonly claims?: ClaimReadings | undefined;
  /** Time from submitting a command until it is durable and applied on this node, in seconds. */
  readonly commits: Histogram;
  /** Time to confirm leadership before a response from memory, in seconds. */
  readonly confirmations: Histogram;
  /** Durations of all confirmations, including those that failed, in seconds. */
  readonly confirmationRounds?: RecentValues | undefined;
  /** The number of requests that were refused because a confirmation failed. */
  readonly unconfirmedRequests?: number | undefined;
  /**
   * The number of leadership changes that the driver has reported, including loss of the leader.
   */
  readonly leadershipChanges: number;
  /** Durations of take-overs, in seconds. */
  readonly takeOvers: RecentValues;
  /** Durations of window extensions, in seconds. */
  readonly extensions: RecentValues;
  readonly extensionsIgnored: Readonly<ExtensionsIgnored>;
  /** The number of keys in each `GetSeqBatch` request. */
  readonly batchKeys: RecentValues;
  /** The age of the oldest command in flight, in ms, or 0 if there is none. */
  readonly oldestCommitMs: number;
  readonly disk: DiskReadings | undefined;
  readonly log: LogStatus | undefined;
  /** The status of an external store such as etcd or PostgreSQL, if the driver uses one. */
  readonly store?: StoreStatus | undefined;
  /** The store's last error. Present only while this server cannot use its store. */
  readonly storeError?: string | undefined;
  readonly lastFault: string | undefined;
  /** Describes the configured limits that are not yet in force, with the reason. */
  readonly waitingLimits: string | undefined;
  /** The `reuseConfirmationMs` in effect. Absent unless this server serves and reuses confirmations. */
  readonly reuseConfirmationMs?: number | undefined;
  /** Describes why this leader's `reuseConfirmationMs` is not in effect yet. */
  readonly waitingReuse?: string | undefined;
  /** The number of responses of the HTTP API, by status. Absent without `httpListen`. */
  readonly httpResponses?: ReadonlyMap<number, number> | undefined;
  /** The calls that the access rules have refused. */
  readonly accessRefusals?: readonly AccessRefusals[] | undefined;
  /** The certificates that this process uses, the earliest expiry first. */
  readonly certificates?: readonly CertificateExpiry[] | undefined;
  /** Everything that is wrong, the most urgent first. @internal */
  readonly findings?: readonly Finding[] | undefined;
}

/** The usage and limits of the tables of claims, sessions and stored session answers. */
export interface ClaimReadings {
  readonly claims: number;
  readonly maxClaims: number;
  readonly sessions: number;
  readonly maxSessions: number;
  readonly answers: number;
  readonly maxAnswers: number;
}

/** Counts of well-formed requests by method, whatever their result, and of the values granted. */
export interface RequestCounts {
  readonly getTs: number;
  readonly getSeq: number;
  readonly getSeqBatch: number;
  readonly acquireLease: number;
  readonly renewLease: number;
  readonly releaseLease: number;
  /** The number of sequence values granted by `GetSeq`. `batchValues` is for `GetSeqBatch`. */
  readonly seqValues: number;
  readonly batchValues: number;
  /** `GetSeq` requests refused at the limit on sequences. `batchKeyLimit` is for `GetSeqBatch`. */
  readonly seqKeyLimit: number;
  readonly batchKeyLimit: number;
}

export interface ReadingsParts {
  readonly serving: Serving;
  /** Absent if the server does not listen. */
  readonly listener?: Pick<Listener, "connections" | "refusedTotal"> | undefined;
  readonly httpResponses?: ServerReadings["httpResponses"];
  readonly version: string;
  readonly startedAtMs: number;
}

export function readingsOf({
  serving,
  listener,
  httpResponses,
  version,
  startedAtMs,
}: ReadingsParts): ServerReadings {
  const { state, view, log, measures } = serving;
  const leads = state.type === "serving";
  const readings: ServerReadings = {
    version,
    startedAtMs,
    serving: leads,
    role: leads ? "leader" : state.role,
    // A leader that is still taking over has no hint, but the log knows its epoch.
    epoch: leads ? state.epoch : (state.hint.epoch ?? log?.epoch),
    leaderEndpoint: leads ? undefined : state.hint.endpoint,
    counters: serving.counters,
    requests: countRequests(measures),
    calls: measures.calls,
    pending: serving.pending,
    connections: listener?.connections ?? 0,
    connectionsRefused: listener?.refusedTotal ?? 0,
    windowLeftMs: serving.windowLeftMs,
    highWaterMs: view.highWater,
    lead: serving.lead,
    sequences: view.sequenceCount,
    maxSequences: view.limits?.maxKeys,
    leases: view.leaseCount,
    claims: view.claims?.settings && {
      claims: view.claims.count,
      maxClaims: view.claims.settings.maxClaims,
      sessions: view.claims.sessionCount,
      maxSessions: view.claims.settings.maxSessions,
      answers: view.claims.answerCount,
      maxAnswers: ANSWERS_MAX,
    },
    commits: measures.commits,
    confirmations: measures.confirmations,
    confirmationRounds: measures.confirmationRounds,
    unconfirmedRequests: measures.unconfirmedRequests,
    leadershipChanges: measures.leadershipChanges,
    takeOvers: measures.takeOvers,
    extensions: measures.extensions,
    extensionsIgnored: measures.extensionsIgnored,
    batchKeys: measures.batchKeys,
    oldestCommitMs: serving.oldestCommitMs,
    disk: serving.readDisk(log),
    log,
    store: serving.store,
    storeError: serving.storeError,
    lastFault: log?.lastFault ?? serving.lastFault,
    waitingLimits: serving.waitingLimits,
    reuseConfirmationMs: serving.reuse?.effectiveMs || undefined,
    waitingReuse: serving.reuse?.waiting,
    httpResponses,
    accessRefusals: serving.access.refusals,
    certificates: listExpiries(),
  };
  return { ...readings, findings: listFindings(readings, Date.now(), serving.watch.observations) };
}

function countRequests(measures: Measures): RequestCounts {
  const getSeq = measures.meterOf("GetSeq");
  const getSeqBatch = measures.meterOf("GetSeqBatch");
  return {
    getTs: measures.meterOf("GetTs").requests,
    getSeq: getSeq.requests,
    getSeqBatch: getSeqBatch.requests,
    acquireLease: measures.meterOf("AcquireLease").requests,
    renewLease: measures.meterOf("RenewLease").requests,
    releaseLease: measures.meterOf("ReleaseLease").requests,
    seqValues: getSeq.values,
    batchValues: getSeqBatch.values,
    seqKeyLimit: getSeq.keyLimit,
    batchKeyLimit: getSeqBatch.keyLimit,
  };
}

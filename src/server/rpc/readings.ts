/** What a server has counted and measured since its start, as plain numbers. */

import type { Epoch } from "../../base/epoch.ts";
import type { DiskReadings, Histogram, RecentValues } from "../../base/measures.ts";
import type { Listener } from "../../grpc/listener.ts";
import { ANSWERS_MAX } from "../../oracle/rules/claims/rules.ts";
import type { StoreStatus } from "../../oracle/store-status.ts";
import type { Serving } from "../requests/serving.ts";
import type { LogStatus } from "../shared/log-status.ts";
import type { CallCount, Counters, ExtensionsIgnored, Measures } from "../shared/measures.ts";

/** The objects in it go on counting: copy what you want to keep. */
export interface ServerReadings {
  readonly version: string;
  /** ms since 1970. */
  readonly startedAtMs: number;
  /** Whether this node answers callers. */
  readonly serving: boolean;
  readonly role: "leader" | "follower" | "unknown";
  /** That of the leader, if one is known. */
  readonly epoch: Epoch | undefined;
  /** Where clients find the leader, if that is another node. */
  readonly leaderEndpoint: string | undefined;
  readonly counters: Readonly<Counters>;
  readonly requests: RequestCounts;
  readonly calls: readonly CallCount[];
  /** Requests that wait for the driver. */
  readonly pending: number;
  /** Open connections of clients, on the server's own port. */
  readonly connections: number;
  readonly connectionsRefused: number;
  /** How far this node can grant timestamps from memory; 0 where it does not serve. */
  readonly windowLeftMs: number;
  readonly highWaterMs: number;
  readonly sequences: number;
  readonly maxSequences: number | undefined;
  readonly leases: number;
  /** Absent until the first claim or session has been stored. */
  readonly claims?: ClaimReadings | undefined;
  /** In seconds: a command from its submission until it is durable and applied here. */
  readonly commits: Histogram;
  /** In seconds: proving that this node still leads, before an answer from memory. */
  readonly confirmations: Histogram;
  /** Events of the driver's leadership: this node leads, another one does, or none is known to. */
  readonly leadershipChanges: number;
  /** In seconds. */
  readonly takeOvers: RecentValues;
  /** In seconds: extensions of the window. */
  readonly extensions: RecentValues;
  readonly extensionsIgnored: Readonly<ExtensionsIgnored>;
  /** Keys of each batch of sequences. */
  readonly batchKeys: RecentValues;
  /** For how long the oldest command that is under way has been, ms; 0 if there is none. */
  readonly oldestCommitMs: number;
  readonly disk: DiskReadings | undefined;
  readonly log: LogStatus | undefined;
  /** What the store says of itself, where other machines run it. */
  readonly store?: StoreStatus | undefined;
  readonly lastFault: string | undefined;
  /** Limits that were given but are not in force yet, with the reason. */
  readonly waitingLimits: string | undefined;
}

/** How full the tables of claims, sessions and the sessions' answers are. */
export interface ClaimReadings {
  readonly claims: number;
  readonly maxClaims: number;
  readonly sessions: number;
  readonly maxSessions: number;
  readonly answers: number;
  readonly maxAnswers: number;
}

/** Well-formed requests, whatever this node answered, and the numbers that they were granted. */
export interface RequestCounts {
  readonly getTs: number;
  readonly getSeq: number;
  readonly getSeqBatch: number;
  readonly acquireLease: number;
  readonly renewLease: number;
  readonly releaseLease: number;
  /** Numbers of sequences that `getSeq` and `getSeqBatch` have granted. */
  readonly seqValues: number;
  readonly batchValues: number;
  /** Requests that were refused because there are as many sequences as the limit allows. */
  readonly seqKeyLimit: number;
  readonly batchKeyLimit: number;
}

export interface ReadingsParts {
  readonly serving: Serving;
  /** Absent if the server does not listen. */
  readonly listener?: Pick<Listener, "connections" | "refusedTotal"> | undefined;
  readonly version: string;
  readonly startedAtMs: number;
}

export function readingsOf({
  serving,
  listener,
  version,
  startedAtMs,
}: ReadingsParts): ServerReadings {
  const { state, view, log, measures } = serving;
  const leads = state.type === "serving";
  return {
    version,
    startedAtMs,
    serving: leads,
    role: leads ? "leader" : state.role,
    // a leader that is still taking over has no hint; the log knows its epoch
    epoch: leads ? state.epoch : (state.hint.epoch ?? log?.epoch),
    leaderEndpoint: leads ? undefined : state.hint.endpoint,
    counters: serving.counters,
    requests: requestsOf(measures),
    calls: measures.calls,
    pending: serving.pending,
    connections: listener?.connections ?? 0,
    connectionsRefused: listener?.refusedTotal ?? 0,
    windowLeftMs: serving.windowLeftMs,
    highWaterMs: view.highWater,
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
    leadershipChanges: measures.leadershipChanges,
    takeOvers: measures.takeOvers,
    extensions: measures.extensions,
    extensionsIgnored: measures.extensionsIgnored,
    batchKeys: measures.batchKeys,
    oldestCommitMs: serving.oldestCommitMs,
    disk: serving.disk,
    log,
    store: serving.store,
    lastFault: log?.lastFault ?? serving.lastFault,
    waitingLimits: serving.waitingLimits,
  };
}

function requestsOf(measures: Measures): RequestCounts {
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

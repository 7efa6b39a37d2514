/**
 * A search for the leader, which decides which node to try next and when to give up. This module is
 * pure: it uses no clock, timers or network.
 *
 * A search consists of passes. Each pass tries the cached leader and then every other configured
 * endpoint once. The first pass starts at a random endpoint, and each later pass starts one
 * endpoint further. A node from a leader hint is tried before the rest of the pass. The caller
 * backs off between passes (`nextPass` in `retry.ts`).
 */

import { type BackoffBounds, computeBackoff } from "../../lib/base/backoff.ts";
import { epochFromParts } from "../../lib/base/epoch.ts";
import { OracleError } from "../../lib/base/errors.ts";
import { LeaderHint } from "../../lib/gen/tsoracle/v1/tso.ts";
import { type Endpoint, parseEndpoint } from "../../lib/net/endpoint.ts";
import type { ClientMetrics } from "../metrics.ts";
import type { Leader, LeaderCache } from "./leader-cache.ts";
import type { Verdict } from "./verdict.ts";

/** Limits on hints followed per pass and per search. Hints can be wrong and can form a cycle. */
export const REDIRECTS_PER_PASS = 16;
export const REDIRECTS_PER_SEARCH = 64;

export interface SearchContext {
  readonly endpoints: readonly Endpoint[];
  /** Whether connections are encrypted. No hint can change that. */
  readonly secure: boolean;
  readonly leaders: LeaderCache;
  readonly metrics: ClientMetrics;
  readonly backoff: BackoffBounds;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
}

export class LeaderSearch {
  readonly startedAt: number;
  readonly #context: SearchContext;
  /** Endpoints that this pass has not tried yet, in order. */
  #remaining: Endpoint[];
  readonly #tried = new Set<Endpoint>();
  /** Index of the configured endpoint at which the next pass starts. */
  #startAt: number;
  #passes = 0;
  #redirectsInPass = 0;
  #redirects = 0;
  #lastWaitCutShort = false;
  /**
   * Set when a node reports that it is not the leader, which implies that another node is or soon
   * will be. It is never reset, because the search must outlast an election.
   */
  #expectsLeader = false;
  /** The latest failure that a node reported. */
  #failure: string | undefined;
  /** The latest request without a usable reply, unless its node has answered since. */
  #loss: { readonly endpoint: Endpoint; readonly detail: string } | undefined;

  constructor(context: SearchContext, now: number) {
    this.startedAt = now;
    this.#context = context;
    this.#startAt = Math.floor(context.random() * context.endpoints.length);
    this.#remaining = this.#newPass(now);
  }

  /** Returns the endpoint to try next, or `undefined` at the end of the pass. */
  next(): Endpoint | undefined {
    const endpoint = this.#remaining.shift();
    if (endpoint !== undefined) this.#tried.add(endpoint);
    return endpoint;
  }

  /**
   * Records a failed attempt at `endpoint`. Returns an error if every other node would reject the
   * request too, or `undefined` if the search continues.
   */
  learn(endpoint: Endpoint, verdict: Verdict, now: number): OracleError | undefined {
    const { leaders, metrics } = this.#context;
    switch (verdict.type) {
      case "final":
        return verdict.error;
      case "not-leader":
        this.#expectsLeader = true;
        leaders.forget(endpoint);
        if (this.#loss?.endpoint === endpoint) this.#loss = undefined;
        leaders.recordStoreError(endpoint, verdict.storeError);
        this.#followHint(verdict.hint, now);
        metrics.add("tsoracle_client_not_leader_total", 1);
        metrics.add("tsoracle_client_retries_total", 1, { reason: "not_leader" });
        return undefined;
      case "stale":
        this.#expectsLeader = true;
        leaders.forget(endpoint);
        this.#loss = {
          endpoint,
          detail: `responded in epoch ${verdict.epoch}, but this client has already seen epoch ${leaders.epoch}`,
        };
        metrics.add("tsoracle_client_stale_answers_total", 1);
        return undefined;
      case "lost":
        // If the request was sent, `recordAbandoned` has already updated the leader cache.
        if (verdict.reason === "abandoned") return undefined;
        leaders.forget(endpoint);
        // The leader may have been found while this attempt was waiting.
        if (verdict.reason === "deadline_exceeded") this.#preferLeader(now);
        this.#loss = { endpoint, detail: verdict.detail };
        metrics.add("tsoracle_client_retries_total", 1, { reason: verdict.reason });
        return undefined;
      case "failed":
        this.#failure = `${endpoint}: ${verdict.detail}`;
        metrics.add("tsoracle_client_retries_total", 1, { reason: verdict.reason });
        return undefined;
      default:
        return verdict satisfies never;
    }
  }

  /**
   * Finishes an unsuccessful pass and prepares the next one. Returns the backoff in ms, or an error
   * if another pass would not help.
   */
  endPass(now: number): number | OracleError {
    // A node reported a failure, and no node indicated that there is, or soon will be, a leader.
    if (this.#failure !== undefined && !this.#expectsLeader) {
      return new OracleError("TSO_SERVER_ERROR", this.#failure);
    }
    const longestMs = computeBackoff(this.#context.backoff, this.#passes);
    this.#passes += 1;
    this.#remaining = this.#newPass(now);
    // Full jitter keeps clients that lost the same leader from retrying at the same moment.
    return Math.max(1, this.#context.random() * longestMs);
  }

  /** Whether the last wait between passes ended early, because another call had found a leader. */
  get lastWaitCutShort(): boolean {
    return this.#lastWaitCutShort;
  }

  /**
   * Starts the pass that `endPass` prepared, beginning with the leader if one was found during the
   * backoff. `isCutShort` is true if the backoff ended early.
   */
  resume(now: number, isCutShort: boolean): void {
    this.#lastWaitCutShort = isCutShort;
    this.#preferLeader(now);
  }

  /** Whether the search has seen a failure that explains the missing response. */
  get hasReason(): boolean {
    return this.#expectsLeader || this.#failure !== undefined || this.#loss !== undefined;
  }

  /**
   * Returns the error for a caller whose deadline has passed. In order of preference, it reports a
   * failure from a node, the absence of a leader, or the absence of any response.
   */
  timeoutError(allowedMs: number): OracleError {
    const within = this.#context.leaders.withStoreError(`within ${Math.round(allowedMs)} ms`);
    if (this.#failure !== undefined) {
      return new OracleError("TSO_SERVER_ERROR", `no answer ${within}; ${this.#failure}`);
    }
    const reason = this.#loss === undefined ? "" : `; ${this.#loss.endpoint}: ${this.#loss.detail}`;
    return this.#expectsLeader
      ? new OracleError(
          "TSO_NO_LEADER",
          `no leader ${within}${reason}. Run \`tsoracle status\` for the cause`,
        )
      : new OracleError("TSO_DEADLINE", `no answer ${within}${reason}`);
  }

  #preferLeader(now: number): void {
    const leader = this.#context.leaders.leader(now)?.endpoint;
    if (leader !== undefined) this.#remaining = withFirst(leader, this.#remaining);
  }

  #newPass(now: number): Endpoint[] {
    const { endpoints, leaders } = this.#context;
    this.#tried.clear();
    this.#redirectsInPass = 0;
    const leader = leaders.leader(now)?.endpoint;
    const rotated = [...endpoints.slice(this.#startAt), ...endpoints.slice(0, this.#startAt)];
    this.#startAt = (this.#startAt + 1) % endpoints.length;
    return leader === undefined ? rotated : withFirst(leader, rotated);
  }

  #followHint(trailer: Uint8Array | undefined, now: number): void {
    const { leaders, metrics, secure } = this.#context;
    const hint = readHint(trailer, secure, metrics);
    if (hint === undefined || this.#tried.has(hint.endpoint)) return;
    if (this.#redirects >= REDIRECTS_PER_SEARCH) {
      return metrics.add("tsoracle_client_leader_redirect_total_cap_total", 1);
    }
    if (this.#redirectsInPass >= REDIRECTS_PER_PASS) {
      return metrics.add("tsoracle_client_leader_redirect_cap_total", 1);
    }
    if (!leaders.acceptHint(hint, now)) {
      return metrics.add("tsoracle_client_leader_hint_stale_total", 1);
    }
    this.#redirectsInPass += 1;
    this.#redirects += 1;
    this.#remaining = withFirst(hint.endpoint, this.#remaining);
  }
}

/**
 * Returns the leader in a hint. Returns `undefined` if the hint is empty, as during an election, or
 * if its endpoint is not `host:port` or has a scheme that would turn encryption on or off.
 */
export function readHint(
  trailer: Uint8Array | undefined,
  secure: boolean,
  metrics: ClientMetrics,
): Leader | undefined {
  if (trailer === undefined) return undefined;
  const unusable = (): undefined => {
    metrics.add("tsoracle_client_leader_hint_decode_failures_total", 1);
  };
  let hint: LeaderHint;
  try {
    hint = LeaderHint.decode(trailer);
  } catch {
    return unusable(); // not protobuf: damaged, or not from a tsoracle server
  }
  const { leaderEndpoint, leaderEpoch } = hint;
  if (leaderEndpoint === undefined || leaderEndpoint === "") return undefined;
  const parsed = parseEndpoint(leaderEndpoint);
  if (parsed === undefined) return unusable();
  const { endpoint, scheme } = parsed;
  if (scheme !== undefined && (scheme === "https") !== secure) return unusable();
  return {
    endpoint,
    epoch: leaderEpoch === undefined ? undefined : epochFromParts(leaderEpoch.hi, leaderEpoch.lo),
  };
}

function withFirst(first: Endpoint, others: readonly Endpoint[]): Endpoint[] {
  return [first, ...others.filter((each) => each !== first)];
}

/**
 * Leader discovery and retry logic, shared by the timestamp queue (`timestamp-queue.ts`) and all
 * other calls (`calls.ts`).
 */
import type { Aborts } from "../../lib/base/aborts.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { Logger } from "../../lib/base/logger.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { ClientTimers } from "../../lib/platform/timers.ts";
import type { Transport } from "../connection/transport.ts";
import type { ResolvedOptions } from "../options.ts";
import type { Attempt, AttemptContext } from "./attempt.ts";
import { type Leader, LeaderCache } from "./leader-cache.ts";
import { LeaderWatch } from "./leader-watch.ts";
import { RetryPacer } from "./retry-pacer.ts";
import { LeaderSearch } from "./search.ts";

/** Network, time and randomness, which tests replace. */
export interface ClientWorld {
  readonly transport: Transport;
  readonly timers: ClientTimers;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
}

/** Per-client state through which all calls share what they learn about the leader. */
export interface RetryContext extends AttemptContext {
  readonly aborts: Aborts;
  readonly logger: Logger;
  readonly leaders: LeaderCache;
  readonly pacer: RetryPacer;
  readonly watch: LeaderWatch;
  readonly newSearch: () => LeaderSearch;
}

/**
 * `onLeaderChange` is called whenever the cached leader or its epoch changes, or the cache is
 * cleared.
 */
export function createRetryContext(
  options: ResolvedOptions,
  world: ClientWorld,
  aborts: Aborts,
  onLeaderChange: (leader: Leader | undefined) => void,
): RetryContext {
  const { endpoints, metrics } = options;
  const pacer = new RetryPacer(world.timers);
  /** The endpoint of the most recently cached leader. It is kept after the cache is cleared. */
  let lastLeader: Endpoint | undefined;
  const leaders = new LeaderCache({
    configured: endpoints,
    ttlMs: options.leaderTtlMs,
    onChange: (leader) => {
      if (leader !== undefined) {
        if (lastLeader !== undefined && lastLeader !== leader.endpoint) {
          metrics.add("tsoracle_client_leader_pivots_total", 1);
        }
        lastLeader = leader.endpoint;
      }
      onLeaderChange(leader);
    },
    onAnswer: (isNewEpoch) => pacer.wakeAll(isNewEpoch),
  });
  const search = {
    endpoints,
    secure: options.tls !== undefined,
    leaders,
    metrics,
    backoff: options.backoff,
    random: world.random,
  };
  const attempts: AttemptContext = {
    transport: world.transport,
    timers: world.timers,
    metrics,
    timeoutMs: options.attemptTimeoutMs,
  };
  return {
    ...attempts,
    aborts,
    logger: options.logger,
    leaders,
    pacer,
    watch: new LeaderWatch({ ...attempts, endpoints, secure: search.secure, leaders }),
    newSearch: () => new LeaderSearch(search, world.timers.now()),
  };
}

/**
 * Finishes a pass of `search`, backs off, and starts the next pass. The backoff ends early if
 * another call finds a leader. `onPause` receives a function that ends the backoff immediately. If
 * another pass would not help, the error is returned without waiting.
 */
export async function nextPass(
  search: LeaderSearch,
  { timers, pacer }: RetryContext,
  onPause: (end: () => void) => void,
): Promise<OracleError | undefined> {
  const pause = search.endPass(timers.now());
  if (pause instanceof OracleError) return pause;
  const isCutShort = await new Promise<boolean>((resolve) => {
    const { lastWaitCutShort } = search;
    onPause(pacer.pause({ ms: pause, lastWaitCutShort }, resolve));
  });
  search.resume(timers.now(), isCutShort);
  return undefined;
}

/**
 * Records that an attempt was abandoned without a response, and returns what to do with its
 * connection. The result is "drop" if the node is presumed dead, because it did not respond within
 * the attempt timeout or because several consecutive attempts were abandoned.
 */
export function recordAbandoned(
  { endpoint, startedAt }: Attempt<unknown>,
  { leaders, timers, timeoutMs }: RetryContext,
): "keep" | "drop" {
  const now = timers.now();
  if (now - startedAt < timeoutMs) return leaders.recordAbandoned(endpoint, now) ? "drop" : "keep";
  leaders.forget(endpoint);
  return "drop";
}

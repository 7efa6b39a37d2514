import { type Logger, silentLogger } from "../base/logger.ts";
import { integerOption } from "../base/options.ts";
import { type Endpoint, resolveEndpoints } from "../net/endpoint.ts";
import { warnOfUnknownOptions } from "../unknown-options.ts";
import { type ClientMetrics, guardedLogger, guardedMetrics } from "./metrics.ts";

export interface ClientTls {
  /**
   * PEM certificates of the authorities to trust.
   * @defaultValue the system's authorities
   */
  readonly ca?: Uint8Array | string | undefined;
  /** PEM certificate of this client, for servers that require one. Needs `key`. */
  readonly cert?: Uint8Array | string | undefined;
  /** PEM key for `cert`. */
  readonly key?: Uint8Array | string | undefined;
  /** The name in the servers' certificates, where it differs from the endpoint's host. */
  readonly serverName?: string | undefined;
}

export interface ClientOptions {
  /**
   * How long a call may take, all its attempts together, ms, 1 to 3600000. A call can override it.
   * @defaultValue 10000
   */
  readonly deadlineMs?: number | undefined;
  /**
   * How long connecting to a node may take, and then its answer, before the client tries another
   * node, ms, 1 to 600000. For sequences the client waits for the answer until the deadline,
   * because it must not send such a request twice.
   * @defaultValue 2000
   */
  readonly attemptTimeoutMs?: number | undefined;
  /**
   * After asking all endpoints without finding a leader, the client waits for a random time from 0
   * to this, ms, 1 to 60000. The upper end doubles each time.
   * @defaultValue 50
   */
  readonly backoffBaseMs?: number | undefined;
  /** The longest such wait, ms, `backoffBaseMs` to 60000. @defaultValue 500 */
  readonly backoffMaxMs?: number | undefined;
  /**
   * How long after its last answer, or the last hint to it, a node is still asked first as the
   * leader, ms, 1 to 3600000.
   * @defaultValue 30000
   */
  readonly leaderTtlMs?: number | undefined;
  /**
   * How many callers may wait for timestamps, 1 to 1000000. Further calls fail at once with
   * TSO_OVERLOADED.
   * @defaultValue 65536
   */
  readonly queueMax?: number | undefined;
  /**
   * How many other calls (for sequences, leases and bounds) may be under way, 1 to 100000. Further
   * calls fail at once with TSO_OVERLOADED.
   * @defaultValue 8192
   */
  readonly callsMax?: number | undefined;
  /**
   * Time between two pings on each connection, used or not, ms, 1000 to 3600000.
   * @defaultValue 30000
   */
  readonly keepaliveMs?: number | undefined;
  /**
   * Encrypts all connections. `true` trusts the system's authorities. An endpoint with `https://`
   * has the same effect. Leader hints cannot turn encryption off.
   */
  readonly tls?: ClientTls | boolean | undefined;
  readonly metrics?: ClientMetrics | undefined;
  readonly logger?: Logger | undefined;
}

export interface ResolvedOptions {
  readonly endpoints: readonly Endpoint[];
  readonly tls: ClientTls | undefined;
  readonly deadlineMs: number;
  readonly attemptTimeoutMs: number;
  readonly backoff: { readonly baseMs: number; readonly maxMs: number };
  readonly leaderTtlMs: number;
  readonly queueMax: number;
  readonly callsMax: number;
  readonly keepaliveMs: number;
  readonly metrics: ClientMetrics;
  readonly logger: Logger;
}

export const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;

/**
 * Fills in defaults.
 * @throws OracleError TSO_INVALID_OPTION, naming the option and its range.
 */
export function resolveClientOptions(
  endpoints: readonly string[] | string,
  options: ClientOptions,
): ResolvedOptions {
  warnOfUnknownOptions("OracleClient.connect", options, {
    deadlineMs: true,
    attemptTimeoutMs: true,
    backoffBaseMs: true,
    backoffMaxMs: true,
    leaderTtlMs: true,
    queueMax: true,
    callsMax: true,
    keepaliveMs: true,
    tls: true,
    metrics: true,
    logger: true,
  });
  if (typeof options.tls === "object")
    warnOfUnknownOptions("tls", options.tls, { ca: true, cert: true, key: true, serverName: true });
  const texts =
    typeof endpoints === "string" ? endpoints.split(",").map((each) => each.trim()) : endpoints;
  const resolved = resolveEndpoints(texts, options.tls !== undefined && options.tls !== false);
  const backoffBaseMs = integerOption("backoffBaseMs", options.backoffBaseMs ?? 50, {
    from: 1,
    through: MINUTE_MS,
  });
  const logger = guardedLogger(options.logger ?? silentLogger);
  return {
    endpoints: resolved.endpoints,
    tls: resolved.secure ? (typeof options.tls === "object" ? options.tls : {}) : undefined,
    deadlineMs: integerOption("deadlineMs", options.deadlineMs ?? 10_000, {
      from: 1,
      through: HOUR_MS,
    }),
    attemptTimeoutMs: integerOption("attemptTimeoutMs", options.attemptTimeoutMs ?? 2_000, {
      from: 1,
      through: 600_000,
    }),
    backoff: {
      baseMs: backoffBaseMs,
      maxMs: integerOption("backoffMaxMs", options.backoffMaxMs ?? Math.max(500, backoffBaseMs), {
        from: backoffBaseMs,
        through: MINUTE_MS,
      }),
    },
    leaderTtlMs: integerOption("leaderTtlMs", options.leaderTtlMs ?? 30_000, {
      from: 1,
      through: HOUR_MS,
    }),
    queueMax: integerOption("queueMax", options.queueMax ?? 65_536, {
      from: 1,
      through: 1_000_000,
    }),
    callsMax: integerOption("callsMax", options.callsMax ?? 8_192, { from: 1, through: 100_000 }),
    keepaliveMs: integerOption("keepaliveMs", options.keepaliveMs ?? 30_000, {
      from: 1_000,
      through: HOUR_MS,
    }),
    metrics: guardedMetrics(options.metrics, logger),
    logger,
  };
}

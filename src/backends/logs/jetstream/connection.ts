/**
 * A connection that leaves a silent server within seconds, and never stops reconnecting. With the
 * client's defaults, it would wait for minutes, and close permanently after ten attempts.
 */
import type { JetStreamClient, JetStreamManager } from "@nats-io/jetstream";
import type { MsgHdrs, NatsConnection } from "@nats-io/transport-node";
import { invalidOption } from "../../../lib/base/errors.ts";
import { checkClient, importClient } from "./client.ts";
import { Authentication, guardCredentials } from "./credentials.ts";
import type { ResolvedOptions } from "./options.ts";

export interface Connection {
  readonly nats: NatsConnection;
  readonly client: JetStreamClient;
  readonly streams: JetStreamManager["streams"];
  /** A manager with a shorter time limit, because a new consumer can be placed on a silent server. */
  readonly readManager: JetStreamManager;
  /** The interval between pings, and between the heartbeats of a consumer. */
  readonly heartbeatMs: number;
  /** The functions that are called whenever the connection to a server ends. */
  readonly disconnectListeners: Set<() => void>;
  readonly authentication: Authentication;
  createHeaders(): MsgHdrs;
}

const HEARTBEATS_PER_TIMEOUT = 5;
/** The number of missed heartbeats after which a server counts as silent. */
const MISSED_MAX = 2;
const RECONNECT_MS = 250;

/** @throws OracleError TSO_INVALID_OPTION for a missing client or an invalid address, or a client's error */
export async function openConnection(options: ResolvedOptions): Promise<Connection> {
  const { connect, headers, jetstreamManager } = await importClient();
  const heartbeatMs = Math.round(options.timeoutMs / HEARTBEATS_PER_TIMEOUT);
  const silenceMs = MISSED_MAX * heartbeatMs;
  const nats = await connect({
    ...guardCredentials(options.connection),
    timeout: silenceMs,
    pingInterval: heartbeatMs,
    maxPingOut: MISSED_MAX,
    reconnect: true,
    maxReconnectAttempts: -1,
    reconnectTimeWait: RECONNECT_MS,
    ignoreAuthErrorAbort: true,
    waitOnFirstConnect: false,
  }).catch((error: unknown) => {
    if (Reflect.get(Object(error), "code") !== "ERR_INVALID_URL") throw error;
    // Node's error has the URL, with any password, so it cannot be the cause.
    throw invalidOption(
      "connection.servers has an address that is not HOST:PORT. Put a login into connection.user and connection.pass",
    );
  });
  checkClient(nats);
  const authentication = new Authentication();
  const disconnectListeners = new Set<() => void>();
  void watch(nats, authentication, disconnectListeners);
  const manager = await jetstreamManager(nats, { timeout: options.timeoutMs, checkAPI: false });
  return {
    nats,
    client: manager.jetstream(),
    streams: manager.streams,
    readManager: await jetstreamManager(nats, { timeout: silenceMs, checkAPI: false }),
    heartbeatMs,
    disconnectListeners,
    authentication,
    createHeaders: headers,
  };
}

async function watch(
  nats: NatsConnection,
  authentication: Authentication,
  listeners: ReadonlySet<() => void>,
): Promise<void> {
  for await (const status of nats.status()) {
    authentication.onStatus(status);
    const { type } = status;
    if (type === "staleConnection") destroySocket(nats);
    if (type !== "disconnect" && type !== "close") continue;
    for (const listener of listeners) listener();
  }
}

/**
 * The client flushes a stale socket before it reconnects, which never ends if the socket's buffer is
 * full. It has no public method that skips the flush.
 */
function destroySocket(nats: NatsConnection): void {
  Reflect.get(nats, "protocol")?.transport?.socket?.destroy();
}

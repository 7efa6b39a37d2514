/** The network transport. It keeps one channel per endpoint until the client is closed. */

import { messageOf, OracleError } from "../../lib/base/errors.ts";
import { ApplicationServiceDefinition } from "../../lib/gen/tsoracle/app/v1/app.ts";
import { NodeServiceDefinition } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { TsoServiceDefinition } from "../../lib/gen/tsoracle/v1/tso.ts";
import type { Channel, ConnectOptions } from "../../lib/grpc/channel.ts";
import type { CallEnd } from "../../lib/grpc/core/client-call.ts";
import type { Field } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import { createChannel } from "../../lib/grpc/create-channel.ts";
import { type MethodCodec, methodCodecs } from "../../lib/grpc/method-codec.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { DialStep } from "../../lib/net/overdue.ts";
import { type ClientSecurity, type ClientTls, clientSecurity } from "../../lib/net/tls.ts";
import { runDetached } from "../../lib/platform/context.ts";
import { soon } from "../../lib/platform/schedulers.ts";
import type { ResolvedOptions } from "../options.ts";
import { findCallFailure } from "./call-failure.ts";
import { findLeaderHint } from "./leader-hint.ts";
import { createTokenHeaders, mayFollowHint, type TokenSource } from "./token.ts";
import type { Cancel, Connected, Messages, Method, Reply, Transport } from "./transport.ts";

export interface GrpcTransportOptions {
  readonly tls: ClientTls | undefined;
  /** Sent with every request. The caller must have checked that `configured` may receive it. */
  readonly token?: TokenSource | undefined;
  /** The configured endpoints. Channels to other endpoints are limited to `HINTED_CHANNELS_MAX`. */
  readonly configured: readonly Endpoint[];
  /** Connect timeout, in ms. */
  readonly connectTimeoutMs: number;
  readonly keepaliveMs: number;
  /** How long an idle connection stays open, in ms. @defaultValue 1800000 (30 minutes) */
  readonly idleMs?: number | undefined;
}

/** Maximum number of channels to endpoints that are known only from leader hints. */
export const HINTED_CHANNELS_MAX = 32;

const IDLE_MS = 1_800_000;

export class GrpcTransport implements Transport {
  readonly #options: GrpcTransportOptions;
  readonly #security: ClientSecurity | undefined;
  readonly #configured: ReadonlySet<Endpoint>;
  readonly #tokenHeaders: (() => readonly Field[]) | undefined;
  /** In order of creation. */
  readonly #channels = new Map<Endpoint, Channel>();
  #closed = false;

  /** @throws OracleError TSO_INVALID_OPTION if the PEM data in `tls` is invalid. */
  constructor(options: GrpcTransportOptions) {
    this.#options = options;
    this.#security = options.tls === undefined ? undefined : clientSecurity(options.tls);
    this.#configured = new Set(options.configured);
    this.#tokenHeaders =
      options.token === undefined ? undefined : createTokenHeaders(options.token);
  }

  isReady(endpoint: Endpoint, options?: ConnectOptions): boolean {
    return this.#channels.get(endpoint)?.isReady(options) ?? false;
  }

  /** The step that connecting to `endpoint` has reached, if an attempt is in flight. */
  stepOf(endpoint: Endpoint): DialStep | undefined {
    return this.#channels.get(endpoint)?.step;
  }

  connect(endpoint: Endpoint, done: (result: Connected) => void, options?: ConnectOptions): Cancel {
    const channel = this.#channel(endpoint);
    if (typeof channel === "string") return answerSoon(done, { type: "silent", details: channel });
    const stop = runDetached(() => channel.connect(done, options));
    return (connection) => {
      stop();
      if (connection === "drop") this.#drop(endpoint, channel);
    };
  }

  send<M extends Method>(
    endpoint: Endpoint,
    method: M,
    request: Messages[M]["request"],
    done: (reply: Reply<Messages[M]["response"]>) => void,
  ): Cancel {
    const channel = this.#channel(endpoint);
    if (typeof channel === "string") {
      return answerSoon(done, {
        type: "lost",
        sent: false,
        reason: "connect_failure",
        details: channel,
      });
    }
    let headers: readonly Field[] | undefined;
    try {
      headers = this.#tokenHeaders?.();
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      const details = `the request was not sent: ${error.detail}`;
      return answerSoon(done, {
        type: "status",
        code: Status.UNAUTHENTICATED,
        details,
        hint: undefined,
      });
    }
    const { path, encodeRequest, decodeResponse } = codecOf(method);
    const cancel = channel.call(
      path,
      encodeRequest(request),
      (end, message) => done(replyOf(end, message, decodeResponse)),
      headers,
    );
    return (connection) => {
      cancel();
      if (connection === "drop") this.#drop(endpoint, channel);
    };
  }

  disconnect(endpoint: Endpoint): void {
    const channel = this.#channels.get(endpoint);
    if (channel !== undefined) this.#drop(endpoint, channel);
  }

  close(): void {
    this.#closed = true;
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  /** Returns the channel to `endpoint`, or the reason why there cannot be one. */
  #channel(endpoint: Endpoint): Channel | string {
    const known = this.#channels.get(endpoint);
    if (known !== undefined) return known;
    if (this.#closed) return "the client is closed";
    if (this.#wouldExposeToken(endpoint)) {
      return "a token is sent to an address from a leader hint only over verified TLS; enable TLS, or add this address to the endpoints";
    }
    if (!this.#makeRoom(endpoint)) {
      return `${HINTED_CHANNELS_MAX} connections to endpoints from leader hints are already being opened`;
    }
    const { connectTimeoutMs, keepaliveMs, idleMs = IDLE_MS } = this.#options;
    const security = this.#security;
    const channel = createChannel(endpoint, security && (() => security), {
      connectTimeoutMs,
      keepaliveMs,
      idleMs,
    });
    this.#channels.set(endpoint, channel);
    return channel;
  }

  #wouldExposeToken(endpoint: Endpoint): boolean {
    if (this.#tokenHeaders === undefined || this.#configured.has(endpoint)) return false;
    return !mayFollowHint(endpoint, this.#security !== undefined);
  }

  /**
   * Limits the channels that hints can make this client open: closes the oldest one that no caller
   * is waiting for. Returns whether there is room for a channel to `endpoint`.
   */
  #makeRoom(endpoint: Endpoint): boolean {
    if (this.#configured.has(endpoint)) return true;
    const hinted = [...this.#channels].filter(([each]) => !this.#configured.has(each));
    if (hinted.length < HINTED_CHANNELS_MAX) return true;
    const [oldest] = hinted.filter(([, channel]) => !channel.isAwaited);
    if (oldest === undefined) return false;
    this.#drop(...oldest);
    return true;
  }

  /**
   * Closes `channel` if it is still the current channel to `endpoint`. Calls in flight continue.
   */
  #drop(endpoint: Endpoint, channel: Channel): void {
    if (this.#channels.get(endpoint) !== channel) return;
    this.#channels.delete(endpoint);
    channel.close();
  }
}

/** @throws OracleError TSO_INVALID_OPTION if the PEM data in `tls` is invalid. */
export function createTransport(options: ResolvedOptions): GrpcTransport {
  const { tls, token, endpoints, attemptTimeoutMs, keepaliveMs } = options;
  return new GrpcTransport({
    tls,
    token,
    configured: endpoints,
    connectTimeoutMs: attemptTimeoutMs,
    keepaliveMs,
  });
}

function answerSoon<T>(done: (result: T) => void, result: NoInfer<T>): Cancel {
  let isCancelled = false;
  soon(() => {
    if (!isCancelled) done(result);
  });
  return () => {
    isCancelled = true;
  };
}

type Codec<M extends Method> = MethodCodec<Messages[M]["request"], Messages[M]["response"]>;

const nodeMethods = methodCodecs(NodeServiceDefinition);
const METHODS: { readonly [M in Method]: Codec<M> } = {
  ...methodCodecs(TsoServiceDefinition),
  ...methodCodecs(ApplicationServiceDefinition),
  ...nodeMethods,
  ensureSeq: nodeMethods.initSeq,
};

export function codecOf<M extends Method>(method: M): Codec<M> {
  return METHODS[method];
}

/** Converts the result of a gRPC call into a `Reply`. */
export function replyOf<T>(
  end: CallEnd,
  message: Uint8Array | undefined,
  read: (bytes: Uint8Array) => T,
): Reply<T> {
  if (end.type === "lost") {
    const { isUnprocessed, isUnreadable, reason: details } = end;
    if (isUnprocessed) return { type: "lost", sent: false, reason: "connect_failure", details };
    const reason = isUnreadable ? "decode_error" : "transport";
    return { type: "lost", sent: true, reason, details };
  }
  const hint = findLeaderHint(end.trailers);
  if (end.code !== Status.OK || message === undefined) {
    const failure = findCallFailure(end.trailers);
    return { type: "status", code: end.code, details: end.details, hint, failure };
  }
  try {
    return { type: "answer", value: read(message), hint };
  } catch (error) {
    // the generated decoder throws plain errors for invalid bytes
    return {
      type: "lost",
      sent: true,
      reason: "decode_error",
      details: `cannot decode the response: ${messageOf(error)}`,
    };
  }
}

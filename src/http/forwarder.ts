/** Sends a call to the leader's gRPC port, on behalf of an HTTP caller. */
import { createSecureContext, rootCertificates } from "node:tls";
import type { Channel } from "../grpc/channel.ts";
import type { CallEnd } from "../grpc/core/client-call.ts";
import type { OnAnswer } from "../grpc/core/client-unary.ts";
import { type Caller, type Field, FORWARDED_USER_HEADER } from "../grpc/core/service.ts";
import { createChannel } from "../grpc/create-channel.ts";
import { contextOptions } from "../net/certificates.ts";
import type { Endpoint } from "../net/endpoint.ts";
import { bareHost } from "../net/host.ts";
import { isLoopbackHost } from "../net/loopback.ts";
import { CLIENT_USE, type ClientSecurity, clientSecurity } from "../net/tls.ts";
import { type ListenerTls, SERVER_USE } from "../net/tls-listener.ts";
import { Problem } from "./problem.ts";

export interface ForwarderOptions {
  readonly tls: ListenerTls | undefined;
  readonly allowTokensWithoutTls: boolean;
  /** Returns the name of the caller's user, or `undefined` if this node has no access rules. */
  readonly nameOf: (caller: Caller) => string | undefined;
}

const LIMITS = { connectTimeoutMs: 3_000, keepaliveMs: 30_000, idleMs: 600_000 };
/** A connection on which the leader has been silent for this many ms gets no further calls. */
const UNANSWERED_MS = 5_000;
const FORWARDABLE = /^[ -~]{1,4096}$/;
/**
 * No user can have this name. A call without any name would get the rights of this node's
 * certificate, if the leader has access rules and this node does not have them yet.
 */
const NOBODY = "(anonymous)";

const FORWARDING_USE = {
  ...CLIENT_USE,
  cert: `this node's ${SERVER_USE.cert}`,
  key: `this node's ${SERVER_USE.key}`,
  ca: `the end of this node's ${SERVER_USE.cert}`,
  forName: `add the host that the leader advertises to its ${SERVER_USE.cert}`,
  forPlain: `set ${SERVER_USE.cert} on every node or on none`,
};

export class Forwarder {
  readonly #options: ForwarderOptions;
  #tls: ListenerTls | undefined;
  #security: ClientSecurity | undefined;
  #leader: { readonly endpoint: Endpoint; readonly channel: Channel } | undefined;

  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#tls = options.tls;
  }

  /**
   * Sends the message once. Returns a function that cancels the call.
   * @throws Problem if the caller's token would travel unencrypted.
   */
  send(
    endpoint: Endpoint,
    caller: Caller,
    path: string,
    message: Uint8Array,
    onAnswer: OnAnswer,
  ): () => void {
    const credential = this.#chooseCredential(endpoint, caller);
    const advised: OnAnswer = (end, answer) => onAnswer(addAdvice(end), answer);
    return this.#channelTo(endpoint).call(path, message, advised, [credential]);
  }

  /** Reconnects, because the leader recognises only its current and previous certificate. */
  renew(tls: ListenerTls): void {
    this.#tls = tls;
    this.#security = undefined;
    this.close();
  }

  /** Calls in flight continue. */
  close(): void {
    this.#leader?.channel.close();
    this.#leader = undefined;
  }

  #chooseCredential(endpoint: Endpoint, caller: Caller): Field {
    const { authorization = "" } = caller;
    const { nameOf, allowTokensWithoutTls } = this.#options;
    if (FORWARDABLE.test(authorization)) {
      const host = bareHost(endpoint.slice(0, endpoint.lastIndexOf(":")));
      if (this.#tls !== undefined || allowTokensWithoutTls || isLoopbackHost(host))
        return ["authorization", authorization];
      if (nameOf(caller) !== undefined)
        throw new Problem(
          "TSO_SERVER_ERROR",
          `this node does not send a token to the leader at ${endpoint} without TLS: start the servers with --tls-cert, or with --allow-tokens-without-tls`,
        );
    }
    return [FORWARDED_USER_HEADER, nameOf(caller) ?? NOBODY];
  }

  #channelTo(endpoint: Endpoint): Channel {
    if (this.#leader?.endpoint === endpoint) return this.#leader.channel;
    this.close();
    const security = this.#tls && (this.#security ?? createSecurity(this.#tls));
    this.#security = security;
    const limits = { ...LIMITS, unansweredMs: UNANSWERED_MS };
    const channel = createChannel(endpoint, security && (() => security), limits);
    this.#leader = { endpoint, channel };
    return channel;
  }
}

function addAdvice(end: CallEnd): CallEnd {
  if (end.type !== "lost" || !end.reason.includes("may not trust")) return end;
  return { ...end, reason: `${end.reason}, and add that CA to the leader's ${SERVER_USE.ca}` };
}

function createSecurity({ cert, key, clientCa = "" }: ListenerTls): ClientSecurity {
  const ca = [cert, clientCa, ...rootCertificates].map((pem) => Buffer.from(pem)).join("\n");
  // Checking all of the system's CAs as well would block the event loop for too long.
  const context = createSecureContext(contextOptions({ ca, cert, key }));
  return { ...clientSecurity({ cert, key }, FORWARDING_USE), context };
}

/** The gRPC client for one etcd member. */
import { messageOf } from "../../../lib/base/errors.ts";
import {
  AuthDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../lib/gen/etcdserverpb/rpc.ts";
import type { Channel, ChannelLimits } from "../../../lib/grpc/channel.ts";
import type { CallEnd } from "../../../lib/grpc/core/client-call.ts";
import type { Field } from "../../../lib/grpc/core/service.ts";
import { createChannel, resolveRoute } from "../../../lib/grpc/create-channel.ts";
import { type MethodCodec, methodCodecs } from "../../../lib/grpc/method-codec.ts";
import type { ClientSecurity } from "../../../lib/net/tls.ts";
import { microtask } from "../../../lib/platform/schedulers.ts";
import { within } from "../../../lib/platform/timers.ts";
import { EtcdError } from "./failures.ts";
import { fetchVersion, type Version } from "./versions.ts";

export type Method<Request, Answer> = MethodCodec<Request, Answer>;

export const METHODS = {
  ...methodCodecs(KVDefinition),
  ...methodCodecs(LeaseDefinition),
  ...methodCodecs(WatchDefinition),
  ...methodCodecs(MaintenanceDefinition),
  ...methodCodecs(AuthDefinition),
} as const;

export interface CallOptions {
  readonly timeoutMs: number;
  readonly token: string | undefined;
  /** Ends the call as if its timeout had expired. */
  readonly signal?: AbortSignal | undefined;
}

export interface FollowOptions<Answer> {
  readonly token: string | undefined;
  /** Handles a response, and returns true if no further responses are needed. */
  readonly onAnswer: (answer: Answer) => boolean;
  readonly signal: AbortSignal;
}

/** One etcd member. */
export interface Member {
  /** HOST:PORT. */
  readonly endpoint: string;
  /** @throws EtcdError */
  call<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: CallOptions,
  ): Promise<Answer>;
  /**
   * Opens a stream and sends `request`. Resolves to true when `onAnswer` returns true or the signal
   * is aborted, and to false if the stream ends first.
   * @throws EtcdError if a new token is needed.
   */
  follow<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    options: FollowOptions<Answer>,
  ): Promise<boolean>;
  /** Returns the member's version, or `undefined` if the member does not report it. */
  version(timeoutMs: number): Promise<Version | undefined>;
  close(): void;
}

const LIMITS: ChannelLimits = {
  // Long enough for a lookup in which the first name server times out after 5 s.
  connectTimeoutMs: 7_000,
  unansweredMs: 1_000,
  // etcd rejects pings on a connection without calls, so such a connection is closed first.
  keepaliveMs: 10_000,
  idleMs: 9_000,
  // Large enough for one page of the state with the longest possible keys.
  answerMax: 64 * 1024 * 1024,
};

export class GrpcMember implements Member {
  readonly endpoint: string;
  readonly #channel: Channel;
  readonly #tls: (() => ClientSecurity) | undefined;
  readonly #closing = new AbortController();

  constructor(endpoint: string, tls: (() => ClientSecurity) | undefined) {
    this.endpoint = endpoint;
    this.#tls = tls;
    this.#channel = createChannel(endpoint, tls, LIMITS);
  }

  call<Request, Answer>(
    { path, encodeRequest, decodeResponse }: Method<Request, Answer>,
    request: Request,
    { timeoutMs, token, signal }: CallOptions,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const settle = (end: CallEnd, message: Uint8Array | undefined): void => {
        clearTimeout(timer);
        if (message === undefined) return reject(this.#errorOf(end));
        try {
          resolve(decodeResponse(message));
        } catch (error) {
          reject(EtcdError.lost(this.endpoint, `cannot decode the response: ${messageOf(error)}`));
        }
      };
      const cancel = this.#channel.call(path, encodeRequest(request), settle, metadataWith(token));
      const giveUp = (): void => {
        clearTimeout(timer);
        const missing = this.#channel.isReady() ? "response" : "connection";
        cancel();
        reject(EtcdError.lost(this.endpoint, `no ${missing} in time`));
      };
      const timer = setTimeout(giveUp, timeoutMs);
      signal?.addEventListener("abort", giveUp);
    });
  }

  follow<Request, Answer>(
    { path, encodeRequest, decodeResponse }: Method<Request, Answer>,
    request: Request,
    { token, onAnswer, signal }: FollowOptions<Answer>,
  ): Promise<boolean> {
    return new Promise((resolve, reject) => {
      if (signal.aborted) return resolve(true);
      const settle = (result: boolean | EtcdError): void => {
        signal.removeEventListener("abort", onAbort);
        microtask(cancel); // not while the connection is reading this stream
        if (typeof result === "boolean") resolve(result);
        else if (result.needsToken) reject(result);
        else resolve(false);
      };
      const onAbort = (): void => settle(true);
      const onMessage = (message: Uint8Array): void => {
        try {
          if (onAnswer(decodeResponse(message))) settle(true);
        } catch {
          settle(false); // the response cannot be decoded
        }
      };
      const cancel = this.#channel.stream(
        path,
        encodeRequest(request),
        { onMessage, onSent: () => undefined, onEnd: (end) => settle(this.#errorOf(end)) },
        metadataWith(token),
      );
      signal.addEventListener("abort", onAbort);
    });
  }

  version(timeoutMs: number): Promise<Version | undefined> {
    return within(
      [this.#closing.signal],
      async (signal) => fetchVersion(resolveRoute(this.endpoint, this.#tls?.()), signal),
      timeoutMs,
    ).catch(() => undefined);
  }

  close(): void {
    this.#closing.abort();
    this.#channel.destroy();
  }

  #errorOf(end: CallEnd): EtcdError {
    if (end.type === "status") return new EtcdError(this.endpoint, end);
    return EtcdError.lost(this.endpoint, end.reason.replace("No connection established: ", ""));
  }
}

/** With `hasleader`, a member that has no leader fails calls immediately and closes its streams. */
const HAS_LEADER: readonly Field[] = [["hasleader", "true"]];

function metadataWith(token: string | undefined): readonly Field[] {
  return token === undefined ? HAS_LEADER : [...HAS_LEADER, ["token", token]];
}

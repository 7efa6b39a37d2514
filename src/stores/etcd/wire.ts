/** The gRPC client for one etcd member. */
import type { SecureContext } from "node:tls";
import {
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  credentials,
  Metadata,
  type MethodDefinition,
  type ServiceError,
  status,
} from "@grpc/grpc-js";
import {
  AuthDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  type MessageFns,
  WatchDefinition,
} from "../../gen/etcdserverpb/rpc.ts";
import { forAddresses } from "../../grpc/connections.ts";
import { EtcdError } from "./failures.ts";
import { fetchVersion, type Version } from "./versions.ts";

export type Method<Request, Answer> = MethodDefinition<Request, Answer>;

export const METHODS = {
  range: methodOf(KVDefinition, KVDefinition.methods.range),
  txn: methodOf(KVDefinition, KVDefinition.methods.txn),
  leaseGrant: methodOf(LeaseDefinition, LeaseDefinition.methods.leaseGrant),
  leaseRevoke: methodOf(LeaseDefinition, LeaseDefinition.methods.leaseRevoke),
  leaseKeepAlive: methodOf(LeaseDefinition, LeaseDefinition.methods.leaseKeepAlive),
  watch: methodOf(WatchDefinition, WatchDefinition.methods.watch),
  status: methodOf(MaintenanceDefinition, MaintenanceDefinition.methods.status),
  authenticate: methodOf(AuthDefinition, AuthDefinition.methods.authenticate),
} as const;

export interface CallOptions {
  readonly timeoutMs: number;
  readonly token: string | undefined;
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

const CHANNEL: ChannelOptions = {
  // Large enough for one page of the state with the longest possible keys.
  "grpc.max_receive_message_length": 64 * 1024 * 1024,
  // etcd closes connections that ping more often than every 5 s, or that ping without an open call.
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 3_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  // The caller decides which requests are safe to retry.
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
};

export class GrpcMember implements Member {
  readonly endpoint: string;
  readonly #client: Client;
  readonly #tls: SecureContext | undefined;

  constructor(endpoint: string, tls: SecureContext | undefined) {
    this.endpoint = endpoint;
    this.#tls = tls;
    this.#client = new Client(endpoint, credentialsOf(tls), CHANNEL);
  }

  call<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    { timeoutMs, token }: CallOptions,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const settle = (error: ServiceError | null, answer?: Answer): void => {
        if (error === null && answer !== undefined) return resolve(answer);
        const { code, details } = error ?? { code: status.INTERNAL, details: "an empty answer" };
        reject(new EtcdError(this.endpoint, { code, details }));
      };
      this.#client.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        method.responseDeserialize,
        request,
        metadataWith(token),
        { deadline: Date.now() + timeoutMs },
        settle,
      );
    });
  }

  async follow<Request, Answer>(
    method: Method<Request, Answer>,
    request: Request,
    { token, onAnswer, signal }: FollowOptions<Answer>,
  ): Promise<boolean> {
    if (signal.aborted) return true;
    const stream = this.#client.makeBidiStreamRequest(
      method.path,
      method.requestSerialize,
      method.responseDeserialize,
      metadataWith(token),
    );
    const cancel = (): void => stream.cancel();
    signal.addEventListener("abort", cancel);
    try {
      return await new Promise<boolean>((resolve, reject) => {
        stream.on("data", (answer: Answer) => {
          if (onAnswer(answer)) resolve(true);
        });
        stream.on("error", (error: ServiceError) => {
          const failure = new EtcdError(this.endpoint, error);
          if (failure.needsToken && !signal.aborted) reject(failure);
          else resolve(signal.aborted);
        });
        stream.on("end", () => resolve(signal.aborted));
        stream.write(request);
      });
    } finally {
      signal.removeEventListener("abort", cancel);
      stream.cancel();
    }
  }

  version(timeoutMs: number): Promise<Version | undefined> {
    return fetchVersion(this.endpoint, { tls: this.#tls, timeoutMs });
  }

  close(): void {
    this.#client.close();
  }
}

function credentialsOf(tls: SecureContext | undefined): ChannelCredentials {
  return tls === undefined
    ? credentials.createInsecure()
    : forAddresses(credentials.createFromSecureContext(tls));
}

/** With `hasleader`, a member that has no leader fails calls immediately and closes its streams. */
function metadataWith(token: string | undefined): Metadata {
  const metadata = new Metadata();
  metadata.set("hasleader", "true");
  if (token !== undefined) metadata.set("token", token);
  return metadata;
}

function methodOf<Request, Answer>(
  { fullName }: { readonly fullName: string },
  method: {
    readonly name: string;
    readonly requestStream: boolean;
    readonly responseStream: boolean;
    readonly requestType: MessageFns<Request>;
    readonly responseType: MessageFns<Answer>;
  },
): Method<Request, Answer> {
  const { name, requestStream, responseStream, requestType, responseType } = method;
  return {
    path: `/${fullName}/${name}`,
    requestStream,
    responseStream,
    requestSerialize: (message) => Buffer.from(requestType.encode(message).finish()),
    requestDeserialize: (bytes) => requestType.decode(bytes),
    responseSerialize: (message) => Buffer.from(responseType.encode(message).finish()),
    responseDeserialize: (bytes) => responseType.decode(bytes),
  };
}

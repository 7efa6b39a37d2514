/**
 * The client's network interface, which connects to a node and sends it one request.
 * `grpc-transport.ts` has the real implementation, and tests use a scripted one.
 */

import type * as app from "../../lib/gen/tsoracle/app/v1/app.ts";
import type * as node from "../../lib/gen/tsoracle/node/v1/node.ts";
import type {
  ClaimSeqRequest,
  ClaimSeqResponse,
  CloseSessionRequest,
  CloseSessionResponse,
  OpenSessionRequest,
  OpenSessionResponse,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import type {
  AcquireLeaseRequest,
  AcquireLeaseResponse,
  GetCurrentMaxSafeRequest,
  GetCurrentMaxSafeResponse,
  GetSafeFrontierRequest,
  GetSafeFrontierResponse,
  GetSeqBatchRequest,
  GetSeqBatchResponse,
  GetSeqRequest,
  GetSeqResponse,
  GetTsRequest,
  GetTsResponse,
  ReleaseLeaseRequest,
  ReleaseLeaseResponse,
  RenewLeaseRequest,
  RenewLeaseResponse,
} from "../../lib/gen/tsoracle/v1/tso.ts";
import type { Connected } from "../../lib/grpc/channel.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import type { RetryReason } from "../metrics.ts";
import type { CallFailure } from "./call-failure.ts";

interface Exchange<Request, Response> {
  readonly request: Request;
  readonly response: Response;
}

/** The methods of `tsoracle.node.v1` that inspect or administer the state. */
export interface AdminMessages {
  readonly status: Exchange<node.StatusRequest, node.StatusResponse>;
  readonly peekSeq: Exchange<node.PeekSeqRequest, node.PeekSeqResponse>;
  readonly listSeqs: Exchange<node.ListSeqsRequest, node.ListSeqsResponse>;
  readonly listClaims: Exchange<node.ListClaimsRequest, node.ListClaimsResponse>;
  readonly listLeases: Exchange<node.ListLeasesRequest, node.ListLeasesResponse>;
  readonly copyState: Exchange<node.CopyStateRequest, node.CopyStateResponse>;
  readonly revert: Exchange<node.RevertRequest, node.RevertResponse>;
  readonly correct: Exchange<node.CorrectRequest, node.CorrectResponse>;
  readonly removeConsumer: Exchange<node.RemoveConsumerRequest, node.RemoveConsumerResponse>;
  readonly initSeq: Exchange<node.InitSeqRequest, node.InitSeqResponse>;
  /** InitSeq with retries, for a caller that reads the sequence after a refusal. */
  readonly ensureSeq: AdminMessages["initSeq"];
}

/** The methods of `tsoracle.app.v1`. */
export interface AppMessages {
  readonly call: Exchange<app.CallRequest, app.CallResponse>;
  readonly query: Exchange<app.QueryRequest, app.QueryResponse>;
  readonly openCallSession: Exchange<app.OpenCallSessionRequest, app.OpenCallSessionResponse>;
  readonly callInSession: Exchange<app.CallInSessionRequest, app.CallInSessionResponse>;
  readonly closeCallSession: Exchange<app.CloseCallSessionRequest, app.CloseCallSessionResponse>;
}

/** The request and the response of each method. */
export interface Messages extends AdminMessages, AppMessages {
  readonly getTs: { readonly request: GetTsRequest; readonly response: GetTsResponse };
  readonly getCurrentMaxSafe: {
    readonly request: GetCurrentMaxSafeRequest;
    readonly response: GetCurrentMaxSafeResponse;
  };
  readonly getSeq: { readonly request: GetSeqRequest; readonly response: GetSeqResponse };
  readonly getSeqBatch: {
    readonly request: GetSeqBatchRequest;
    readonly response: GetSeqBatchResponse;
  };
  /** This method and the next four belong to `tsoracle.node.v1`. */
  readonly createSeq: Exchange<node.CreateSeqRequest, node.CreateSeqResponse>;
  readonly acquireExclusiveLease: Exchange<
    node.AcquireExclusiveLeaseRequest,
    node.AcquireExclusiveLeaseResponse
  >;
  readonly claimSeq: { readonly request: ClaimSeqRequest; readonly response: ClaimSeqResponse };
  readonly openSession: {
    readonly request: OpenSessionRequest;
    readonly response: OpenSessionResponse;
  };
  readonly closeSession: {
    readonly request: CloseSessionRequest;
    readonly response: CloseSessionResponse;
  };
  readonly acquireLease: {
    readonly request: AcquireLeaseRequest;
    readonly response: AcquireLeaseResponse;
  };
  readonly renewLease: {
    readonly request: RenewLeaseRequest;
    readonly response: RenewLeaseResponse;
  };
  readonly releaseLease: {
    readonly request: ReleaseLeaseRequest;
    readonly response: ReleaseLeaseResponse;
  };
  readonly getSafeFrontier: {
    readonly request: GetSafeFrontierRequest;
    readonly response: GetSafeFrontierResponse;
  };
}

export type Method = keyof Messages;

/** The result of a request. `hint` is the raw leader-hint trailer. */
export type Reply<T> =
  /** A response. For some methods, a non-leader responds without an error but adds a hint. */
  | { readonly type: "answer"; readonly value: T; readonly hint?: Uint8Array | undefined }
  /** An error status sent by the node itself. */
  | {
      readonly type: "status";
      readonly code: number;
      readonly details: string;
      readonly hint: Uint8Array | undefined;
      /** Only from an application's methods. */
      readonly failure?: CallFailure | undefined;
    }
  /** No usable response. `sent` is false only if the request provably never left this process. */
  | {
      readonly type: "lost";
      readonly sent: boolean;
      readonly reason: LossReason;
      readonly details: string;
    };

/**
 * "abandoned" means that the callers gave up, or that their deadline passed before the request was
 * sent. A single abandoned request does not indicate a failed node; see `recordAbandoned` in
 * `retry.ts`.
 */
export type LossReason = Exclude<RetryReason, "not_leader"> | "abandoned";

/**
 * Cancels a connection attempt or a request, so that its callback is never called. "drop" also
 * closes the connection, which may be broken; the next attempt opens a new one.
 */
export type Cancel = (connection: "keep" | "drop") => void;

export type { Connected };

export interface Transport {
  /**
   * Whether a connection exists, so that a request would be sent immediately. With `isProven`, the
   * connection must also be known to work, which matters for requests that must not be sent twice.
   */
  isReady(endpoint: Endpoint, options?: { readonly isProven?: boolean }): boolean;
  /** Connects to `endpoint`. Calls `done` once, asynchronously, within the connect timeout. */
  connect(
    endpoint: Endpoint,
    done: (result: Connected) => void,
    options?: { readonly isProven?: boolean },
  ): Cancel;
  /** Sends a request, exactly once. Calls `done` once, asynchronously. */
  send<M extends Method>(
    endpoint: Endpoint,
    method: M,
    request: Messages[M]["request"],
    done: (reply: Reply<Messages[M]["response"]>) => void,
  ): Cancel;
  /** Makes the next request to `endpoint` use a new connection. Requests in flight continue. */
  disconnect(endpoint: Endpoint): void;
  /**
   * Closes all connections. Nothing is sent afterwards. Callbacks of requests in flight may never
   * be called.
   */
  close(): void;
}

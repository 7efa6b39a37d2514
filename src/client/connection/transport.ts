/**
 * The network as the client sees it: connections to nodes, and one request to one node. The real
 * one is in `grpc-transport.ts`; tests use a scripted one.
 */
import type * as node from "../../gen/tsoracle/node/v1/node.ts";
import type {
  ClaimSeqRequest,
  ClaimSeqResponse,
  CloseSessionRequest,
  CloseSessionResponse,
  OpenSessionRequest,
  OpenSessionResponse,
} from "../../gen/tsoracle/node/v1/node.ts";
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
} from "../../gen/tsoracle/v1/tso.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import type { RetryReason } from "../metrics.ts";

interface Exchange<Request, Response> {
  readonly request: Request;
  readonly response: Response;
}

/** The methods of `tsoracle.node.v1` that only the `tsoracle` command calls. */
export interface AdminMessages {
  readonly status: Exchange<node.StatusRequest, node.StatusResponse>;
  readonly peekSeq: Exchange<node.PeekSeqRequest, node.PeekSeqResponse>;
  readonly listSeqs: Exchange<node.ListSeqsRequest, node.ListSeqsResponse>;
  readonly listClaims: Exchange<node.ListClaimsRequest, node.ListClaimsResponse>;
  readonly copyState: Exchange<node.CopyStateRequest, node.CopyStateResponse>;
  readonly initSeq: Exchange<node.InitSeqRequest, node.InitSeqResponse>;
  /** InitSeq with retries, for a caller that reads the sequence after a refusal. */
  readonly ensureSeq: AdminMessages["initSeq"];
}

/** The request and the response of each method. */
export interface Messages extends AdminMessages {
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
  /** Of `tsoracle.node.v1`, as the next two. */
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

/** How a request ended. `hint` is the leader-hint trailer, as received. */
export type Reply<T> =
  /** Some methods return no error where the node does not lead: then there is a hint. */
  | { readonly type: "answer"; readonly value: T; readonly hint?: Uint8Array | undefined }
  /** An error that the node itself sent. */
  | {
      readonly type: "status";
      readonly code: number;
      readonly details: string;
      readonly hint: Uint8Array | undefined;
    }
  /** No usable answer. `sent` is false only where the request provably never left this process. */
  | {
      readonly type: "lost";
      readonly sent: boolean;
      readonly reason: LossReason;
      readonly details: string;
    };

/**
 * "abandoned": the callers gave up, or their deadline passed before the request was sent. One such
 * request says nothing about the node: see `recordAbandoned` in `retry.ts`.
 */
export type LossReason = Exclude<RetryReason, "not_leader"> | "abandoned";

/**
 * Cancels a connection attempt or a request: its callback is not called any more. "drop" also
 * closes the connection, which may be broken; the next attempt opens a new one.
 */
export type Cancel = (connection: "keep" | "drop") => void;

/**
 * How connecting ended. "refused": the attempt failed. "silent": there was no result in time, or no
 * attempt could be started.
 */
export type Connected =
  | { readonly type: "ready" }
  | { readonly type: "refused"; readonly details?: string | undefined }
  | { readonly type: "silent"; readonly details: string };

export interface Transport {
  /**
   * Whether there is a connection, so that a request would be sent at once. `isProven`: whether the
   * connection is also known to work. Requests that must not be sent twice ask for that.
   */
  isReady(endpoint: Endpoint, options?: { readonly isProven?: boolean }): boolean;
  /**
   * Connects to `endpoint`. Calls `done` once, asynchronously, within the transport's timeout for
   * connections.
   */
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
  /**
   * Closes all connections. Nothing is sent afterwards. Callbacks of requests in flight may never
   * be called.
   */
  close(): void;
}

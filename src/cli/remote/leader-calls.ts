/**
 * Calls the administrative methods of `tsoracle.node.v1` with the client's leader discovery and
 * retry logic. Unlike `OracleClient`, it returns statuses, and gives a slow page the whole timeout.
 */

import { GrpcTransport } from "../../client/connection/grpc-transport.ts";
import type {
  AdminMessages,
  Connected,
  Messages,
  Reply,
  Transport,
} from "../../client/connection/transport.ts";
import { NO_METRICS } from "../../client/metrics.ts";
import { type ResolvedOptions, resolveClientOptions } from "../../client/options.ts";
import type { ReadPage } from "../../client/pages.ts";
import { attempt } from "../../client/routing/attempt.ts";
import { RetriedCalls } from "../../client/routing/calls.ts";
import { createRetryContext } from "../../client/routing/retry.ts";
import { ACCESS_CODES, AdminRefusal, REPEATS } from "../../client/routing/verdict.ts";
import { Aborts } from "../../lib/base/aborts.ts";
import { isAccessError, OracleError } from "../../lib/base/errors.ts";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import type { StatusResponse } from "../../lib/gen/tsoracle/node/v1/node.ts";
import { statusName } from "../../lib/grpc/core/status.ts";
import { withStep } from "../../lib/net/overdue.ts";
import { DAY_MS } from "../../lib/platform/format.ts";
import { realTimers } from "../../lib/platform/timers.ts";
import { exitCodeOfStatus } from "../io/exit-codes.ts";
import { formatDuration } from "../options/values.ts";
import {
  type ConnectionFlags,
  type Credentials,
  errorOfCall,
  outcomeHint,
  readCredentials,
  tokenHint,
} from "./connection.ts";

type AdminMethod = keyof AdminMessages;

/**
 * Runs `use` with calls to the leader, and then closes the connections.
 * @throws ExitError immediately if there is only one endpoint and it cannot be reached.
 */
export async function withLeader<T>(
  flags: ConnectionFlags,
  use: (calls: LeaderCalls) => Promise<T>,
): Promise<T> {
  const { endpoints, ...credentials } = await readCredentials(flags);
  const options = resolveClientOptions(endpoints, credentials);
  const [first = "", ...others] = options.endpoints;
  const isAlone = others.length === 0;
  const transport = openTransport(options, isAlone ? flags.timeout : options.attemptTimeoutMs);
  const context = createRetryContext(
    // A page of a large state can be slow, and a retry would be just as slow.
    { ...options, attemptTimeoutMs: flags.timeout },
    { transport, timers: realTimers, random: Math.random },
    new Aborts(),
    () => undefined,
  );
  const calls = new RetriedCalls(context, options.callsMax);
  try {
    if (isAlone && (await connect(transport, first)).type !== "ready") {
      const failure = withStep(`cannot connect to ${first}`, transport.stepOf(first));
      throw new ExitError(
        EXIT.notApplied,
        `${failure}, so no request was sent. Is a server running there?`,
      );
    }
    return await use(new LeaderCalls(calls, flags));
  } finally {
    calls.close(new OracleError("TSO_CLOSED", "the command has finished"));
    transport.close();
  }
}

export class LeaderCalls {
  readonly #calls: RetriedCalls;
  readonly #flags: ConnectionFlags;

  constructor(calls: RetriedCalls, flags: ConnectionFlags) {
    this.#calls = calls;
    this.#flags = flags;
  }

  /**
   * Returns the response, or a non-retryable status other than a refusal of the caller. `--timeout`
   * limits each call, including its retries.
   * @throws ExitError with `EXIT.unknown` if a change may have been made, else `EXIT.notApplied`.
   */
  async call<M extends AdminMethod>(
    method: M,
    request: Messages[M]["request"],
  ): Promise<Extract<Reply<Messages[M]["response"]>, { type: "answer" }> | AdminRefusal["reply"]> {
    const result = await this.#run(method, request);
    return result instanceof AdminRefusal ? result.reply : { type: "answer", value: result };
  }

  /** Like `call`, but throws a status as an ExitError. */
  async value<M extends AdminMethod>(
    method: M,
    request: Messages[M]["request"],
  ): Promise<Messages[M]["response"]> {
    const result = await this.#run(method, request);
    if (!(result instanceof AdminRefusal)) return result;
    const exitCode = exitCodeOfStatus(result.reply.code, REPEATS[method] !== "read");
    throw new ExitError(exitCode, `${result.detail}${outcomeHint(exitCode)}`);
  }

  /** Requests a page for the lists of `client/pages.ts`. */
  readonly readPage: ReadPage = (method, request) => this.value(method, request);

  async #run<M extends AdminMethod>(
    method: M,
    request: Messages[M]["request"],
  ): Promise<Messages[M]["response"] | AdminRefusal> {
    const limits = { deadlineMs: this.#flags.timeout, signal: undefined };
    try {
      return await this.#calls.run(method, request, limits, (value) => ({
        type: "value",
        value,
        epoch: undefined,
      }));
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      // If an earlier `ensureSeq` attempt was lost, the refusal is wrapped in an unknown outcome.
      const refusal = [error, error.cause].find((each) => each instanceof AdminRefusal);
      if (refusal === undefined || isAccessError(refusal)) {
        throw errorOfCall(error, this.#flags.endpoints);
      }
      return refusal;
    }
  }
}

/** A node's status, or the reason why it could not be fetched. */
export type NodeResponse =
  | {
      readonly type: "responded";
      readonly endpoint: string;
      readonly status: StatusResponse;
      /** When the request began and ended, in ms on the monotonic clock. */
      readonly timing?: { readonly askedAt: number; readonly answeredAt: number };
    }
  | {
      readonly type: "unreachable";
      readonly endpoint: string;
      readonly problem: string;
      /** Whether the node responded, but refused the caller. */
      readonly isRefused?: boolean;
      /** The gRPC status code, if the endpoint responded with one. */
      readonly code?: number | undefined;
    };

/**
 * Requests the status of one node, without retries. Returns immediately if the node refuses the
 * connection or `signal` aborts, and otherwise within `timeoutMs`.
 */
export async function fetchStatus(
  endpoint: string,
  credentials: Credentials | undefined,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<NodeResponse> {
  const askedAt = performance.now();
  const reply = await callNode({ endpoint, credentials, timeoutMs, signal }, "status", {});
  if (reply.type === "answer") {
    const timing = { askedAt, answeredAt: performance.now() };
    return { type: "responded", endpoint, status: reply.value, timing };
  }
  const code = reply.type === "status" ? reply.code : undefined;
  const isRefused = code !== undefined && code in ACCESS_CODES;
  const problem = describeFailure(reply, timeoutMs);
  return { type: "unreachable", endpoint, problem, isRefused, code };
}

interface NodeCall {
  readonly endpoint: string;
  readonly credentials: Credentials | undefined;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** Sends one request to one node, without retries. */
export async function callNode<M extends AdminMethod>(
  { endpoint, credentials, timeoutMs, signal }: NodeCall,
  method: M,
  request: Messages[M]["request"],
): Promise<Reply<Messages[M]["response"]>> {
  // A single timer covers both connecting and waiting for the response.
  const transport = openTransport(
    credentials ?? { endpoints: [endpoint], tls: undefined, token: undefined },
    DAY_MS,
  );
  const context = { transport, timers: realTimers, metrics: NO_METRICS, timeoutMs: DAY_MS };
  const asking = attempt(context, endpoint, method, () => request, realTimers.now() + timeoutMs);
  const giveUp = (): void => {
    const what = `no ${asking.isSent ? "answer" : "connection"} within ${formatDuration(timeoutMs)}`;
    asking.timeOut(withStep(what, transport.stepOf(endpoint)));
  };
  const timer = setTimeout(giveUp, timeoutMs);
  signal?.addEventListener("abort", giveUp);
  const reply = await asking.reply;
  signal?.removeEventListener("abort", giveUp);
  clearTimeout(timer);
  transport.close();
  return reply;
}

export function describeFailure(
  reply: Exclude<Reply<unknown>, { type: "answer" }>,
  timeoutMs: number,
): string {
  if (reply.type === "status") {
    const code = ACCESS_CODES[reply.code];
    return code === undefined
      ? `${reply.details} (${statusName(reply.code)})`
      : `${code}: ${reply.details}${tokenHint(code)}`;
  }
  if (reply.reason === "abandoned") {
    return `no ${reply.sent ? "answer" : "connection"} within ${formatDuration(timeoutMs)}`;
  }
  return reply.details.replace(/^No connection established: /, "");
}

/** Keepalive pings are disabled, so that a busy server is not dropped for a late ping response. */
export function openTransport(
  { endpoints, tls, token }: Pick<ResolvedOptions, "endpoints" | "tls" | "token">,
  connectTimeoutMs: number,
): GrpcTransport {
  return new GrpcTransport({
    tls,
    token,
    configured: endpoints,
    connectTimeoutMs,
    keepaliveMs: DAY_MS,
  });
}

function connect(transport: Transport, endpoint: string): Promise<Connected> {
  return new Promise((resolve) => {
    transport.connect(endpoint, resolve);
  });
}

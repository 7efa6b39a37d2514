/** Sends an application client's requests to one node, and moves to another when that fails. */

import { Backoff, computeBackoff } from "../../lib/base/backoff.ts";
import { ERROR_OUTCOMES, type ErrorCode, OracleError } from "../../lib/base/errors.ts";
import type { Outcome } from "../../lib/gen/tsoracle/app/v1/app.ts";
import { Status, statusName } from "../../lib/grpc/core/status.ts";
import type { Endpoint } from "../../lib/net/endpoint.ts";
import { decodeValue } from "../../machine/encoding/plain-values.ts";
import type { AppMessages, Messages, Reply } from "../connection/transport.ts";
import type { ResolvedOptions } from "../options.ts";
import { type Attempt, type AttemptContext, attempt, lengthen } from "../routing/attempt.ts";
import { LeaderCache } from "../routing/leader-cache.ts";
import { LeaderWatch } from "../routing/leader-watch.ts";
import { NodeRoles } from "../routing/node-roles.ts";
import type { ClientWorld } from "../routing/retry.ts";
import { Endpoints, type Visit } from "./endpoints.ts";

type AppMethod = keyof AppMessages;

export type Exchanged<Response> =
  | { readonly status: "answered"; readonly response: Response; readonly from: Visit }
  /** The request had no effect, and every node would refuse it. */
  | { readonly status: "refused"; readonly error: OracleError }
  | FailedExchange;

/** A request that another node may answer. */
export interface FailedExchange {
  readonly status: "failed";
  readonly mayBeApplied: boolean;
  /** The endpoint, and why the request has failed there. */
  readonly problem: string;
  /** The code of the node's error, if it has sent one. */
  readonly code?: ErrorCode | undefined;
}

const FINAL_CODES = new Map<number, ErrorCode>([
  [Status.UNAUTHENTICATED, "TSO_UNAUTHENTICATED"],
  [Status.PERMISSION_DENIED, "TSO_DENIED"],
  [Status.INVALID_ARGUMENT, "TSO_INVALID_ARGUMENT"],
]);

/** The interval between searches for the leader, which may not be among the endpoints. */
const SEARCHES = { baseMs: 1_000, maxMs: 30_000 };
/** For this many attempt timeouts, any node that answers is tried before one that did not. */
const SILENT_TIMEOUTS = 2;

export class Nodes {
  /** How long a node may wait before it answers a first attempt, in ms. */
  readonly waitMs: number;
  readonly #options: ResolvedOptions;
  readonly #world: ClientWorld;
  readonly #context: AttemptContext;
  readonly #attempts = new Set<Attempt<unknown>>();
  /** The nodes that have said, since the last answer of any, that they expose nothing. */
  readonly #withoutService = new Set<Endpoint>();
  readonly #endpoints: Endpoints;
  readonly #roles: NodeRoles;
  /** Holds a leader for one attempt timeout after the watch has ended attempts in its favour. */
  readonly #successors: LeaderCache;
  readonly #watch: LeaderWatch;
  readonly #searches = new Backoff(SEARCHES);
  #nextSearchAt = Number.NEGATIVE_INFINITY;
  #lastProblem = "no node has answered yet";

  constructor(options: ResolvedOptions, world: ClientWorld) {
    const { attemptTimeoutMs: timeoutMs, metrics, endpoints } = options;
    this.#options = options;
    this.#world = world;
    this.#context = { ...world, metrics, timeoutMs };
    this.waitMs = Math.ceil(timeoutMs / 2);
    // Any node can serve, so clients spread over them.
    this.#endpoints = new Endpoints(endpoints, Math.floor(world.random() * endpoints.length));
    this.#roles = new NodeRoles(this.#context);
    this.#successors = new LeaderCache({
      configured: endpoints,
      ttlMs: timeoutMs,
      onChange: () => undefined,
      onAnswer: () => undefined,
    });
    this.#watch = new LeaderWatch({
      ...this.#context,
      endpoints,
      secure: options.tls !== undefined,
      leaders: this.#successors,
      roles: this.#roles,
    });
  }

  /** Why the latest request has failed, or that none has since the last answer. */
  get lastProblem(): string {
    return this.#lastProblem;
  }

  /**
   * Sends one request, once.
   * @param createRequest is called when a connection is ready, with the time that the node may wait
   * @param ageMs how long the caller has already waited
   */
  async exchange<M extends AppMethod>(
    method: M,
    createRequest: (waitMs: number) => Messages[M]["request"],
    ageMs = 0,
  ): Promise<Exchanged<Messages[M]["response"]>> {
    const visit = this.#endpoints.find(method === "query" ? "queries" : "commands");
    const context = lengthen(this.#context, ageMs);
    const create = () => createRequest(Math.ceil(context.timeoutMs / 2));
    const { endpoint } = visit;
    if (this.#options.endpoints.length > 1) this.#roles.refresh(endpoint);
    const running = attempt(context, endpoint, method, create, Infinity);
    // A moved request gets a full attempt. A query that stalls a leader until it is replaced would
    // otherwise be abandoned on one leader after another.
    if (this.#findSuccessor() === undefined) this.#watch.begin(running, method);
    const reply = await this.#awaitReply(running);
    this.#watch.end(running, reply);
    if (reply.type !== "answer") this.#roles.stopProbe(endpoint);
    return this.#classify(reply, visit);
  }

  /**
   * Moves away from a node that has answered, unless another request has already done so. The next
   * request to its address uses a new connection, because a load balancer may choose another node.
   */
  leave(visit: Visit, problem: string): void {
    if (this.#moveOn(visit, problem, 0)) this.#world.transport.disconnect(visit.endpoint);
  }

  /**
   * Asks the other nodes whether they lead, and sends later commands to the one that does. No call
   * waits for this, because one of them may be silent.
   * @param probe a request without calls
   */
  seekLeader(probe: Messages["callInSession"]["request"]): void {
    const now = this.#world.timers.now();
    if (now < this.#nextSearchAt) return;
    this.#nextSearchAt = now + this.#searches.next();
    for (const endpoint of this.#endpoints.listAlternatives(now)) {
      const running = attempt(this.#context, endpoint, "callInSession", () => probe, Infinity);
      void this.#awaitReply(running).then((reply) => {
        if (reply.type !== "answer" || !reply.value.isConfirmed || reply.value.isFollower) return;
        this.#endpoints.prefer(endpoint);
        this.#searches.reset();
      });
    }
  }

  /** Waits for a random time whenever every node has failed once more. */
  async backOff(failures: number): Promise<void> {
    const { endpoints, backoff } = this.#options;
    if (failures === 0 || failures % endpoints.length !== 0) return;
    const doublings = failures / endpoints.length - 1;
    const boundMs = computeBackoff(backoff, doublings);
    const { timers, random } = this.#world;
    await new Promise<void>((resolve) => timers.after(random() * boundMs, resolve));
  }

  close(): void {
    for (const running of this.#attempts) running.abandon("the client was closed", "keep");
    for (const endpoint of this.#options.endpoints) this.#roles.stopProbe(endpoint);
    this.#world.transport.close();
  }

  async #awaitReply<T>(running: Attempt<T>): Promise<Reply<T>> {
    this.#attempts.add(running);
    const reply = await running.reply;
    this.#attempts.delete(running);
    return reply;
  }

  #findSuccessor(): Endpoint | undefined {
    return this.#successors.leader(this.#world.timers.now())?.endpoint;
  }

  /** Returns false if another request has already ended the visit. */
  #moveOn(visit: Visit, problem: string, avoidMs: number): boolean {
    const { endpoint } = visit;
    this.#lastProblem = `${endpoint}: ${problem}`;
    if (!this.#endpoints.leave(visit, this.#world.timers.now() + avoidMs)) return false;
    this.#options.logger.debug({ event: "node-left", endpoint }, problem);
    return true;
  }

  #classify<T>(reply: Reply<T>, visit: Visit): Exchanged<T> {
    if (reply.type === "answer") {
      this.#withoutService.clear();
      this.#lastProblem = "no request has failed since the last answer";
      return { status: "answered", response: reply.value, from: visit };
    }
    if (reply.type === "lost") {
      // A connection that has failed or timed out is already closed.
      this.#moveOn(visit, reply.details, SILENT_TIMEOUTS * this.#options.attemptTimeoutMs);
      const successor = this.#findSuccessor();
      if (successor !== undefined && successor !== visit.endpoint) {
        this.#endpoints.prefer(successor);
      }
      return { status: "failed", mayBeApplied: reply.sent, problem: this.#lastProblem };
    }
    const code = FINAL_CODES.get(reply.code);
    if (code !== undefined) {
      return { status: "refused", error: new OracleError(code, reply.details) };
    }
    if (reply.code !== Status.UNIMPLEMENTED) {
      this.leave(visit, `${statusName(reply.code)}: ${reply.details}`);
      return {
        status: "failed",
        mayBeApplied: true,
        problem: this.#lastProblem,
        code: reply.failure?.code,
      };
    }
    this.leave(visit, "it exposes no application");
    this.#withoutService.add(visit.endpoint);
    if (this.#options.endpoints.some((each) => !this.#withoutService.has(each))) {
      return { status: "failed", mayBeApplied: false, problem: this.#lastProblem };
    }
    this.#withoutService.clear();
    return { status: "refused", error: createNotExposedError(this.#options.endpoints) };
  }
}

/** Returns the error for endpoints that do not implement the application's service. */
export function createNotExposedError(endpoints: readonly string[]): OracleError {
  return new OracleError(
    "TSO_NOT_ACTIVE",
    `no application is exposed at ${endpoints.join(", ")}. Pass expose to startNode, and connect to its oracle.listen. A node from embedMachines takes no remote calls`,
  );
}

export type ReadOutcome =
  | { readonly status: "returned"; readonly value: unknown }
  | { readonly status: "failed"; readonly error: OracleError };

/** An outcome that cannot be read says nothing about the effect of its call. */
export function readOutcome(outcome: Outcome | undefined): ReadOutcome {
  try {
    if (outcome === undefined) throw new Error("it is missing");
    const { errorCode, errorDetail, refusal } = outcome;
    if (errorCode === "") return { status: "returned", value: decodeValue(outcome.value) };
    if (!Object.hasOwn(ERROR_OUTCOMES, errorCode)) throw new Error(`${errorCode}: ${errorDetail}`);
    const options = refusal.length === 0 ? {} : { refusal: Object(decodeValue(refusal)) };
    const error = new OracleError(errorCode as ErrorCode, errorDetail, options);
    return { status: "failed", error };
  } catch (cause) {
    const detail = "this client cannot read the result that the node has sent";
    return { status: "failed", error: new OracleError("TSO_OUTCOME_UNKNOWN", detail, { cause }) };
  }
}

/**
 * The first attempt of requests that can be repeated. Those of one turn of the event loop travel
 * together, whatever deadlines and signals their callers have. One without an answer goes on alone.
 */
import { epochFromParts } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import type { ClaimSeqResponse } from "../../gen/tsoracle/node/v1/node.ts";
import type { Endpoint } from "../../net/endpoint.ts";
import { inCalls } from "../connection/claim-seq-request.ts";
import type { AskedBlocks } from "../connection/requests-with-claims.ts";
import type { Reply } from "../connection/transport.ts";
import type { CallLimits } from "../limits.ts";
import { type Attempt, attempt } from "../routing/attempt.ts";
import { type RetryContext, recordAbandoned } from "../routing/retry.ts";
import { judge } from "../routing/verdict.ts";

export type FirstReply =
  | { readonly type: "answer"; readonly response: ClaimSeqResponse }
  /** `uncertainty`: why it may have been applied all the same, or may still be. */
  | { readonly type: "none"; readonly uncertainty?: string | undefined };

interface Caller extends AskedBlocks {
  readonly limits: CallLimits;
  readonly resolve: (reply: FirstReply) => void;
  readonly reject: (reason: unknown) => void;
}

export class FirstAttempts {
  readonly #context: RetryContext;
  /** Those that arrive in one turn of the event loop. */
  #arrivals: Caller[] = [];
  readonly #running = new Set<SharedAttempt>();
  #closed: OracleError | undefined;

  constructor(context: RetryContext) {
    this.#context = context;
  }

  /**
   * @throws OracleError TSO_OUTCOME_UNKNOWN where the caller's deadline, its signal or `close` ends
   * the call; any other error means that all nodes would refuse it.
   */
  ask({ blocks, claim, sinceMs, session }: AskedBlocks, limits: CallLimits): Promise<FirstReply> {
    return new Promise((resolve, reject) => {
      // twice: callers that share a block wait for a tick themselves
      if (this.#arrivals.length === 0)
        process.nextTick(() => process.nextTick(() => this.#sendAll()));
      this.#arrivals.push({ blocks, claim, sinceMs, session, limits, resolve, reject });
    });
  }

  close(error: OracleError): void {
    this.#closed = error;
    for (const running of this.#running) running.close(error);
  }

  #sendAll(): void {
    const arrivals = this.#arrivals.filter(isAwaited);
    this.#arrivals = [];
    if (arrivals.length === 0) return;
    const { leaders, timers, transport } = this.#context;
    const leader = leaders.leader(timers.now())?.endpoint;
    const isReady = leader !== undefined && transport.isReady(leader, { isProven: true });
    for (const callers of inCalls(arrivals)) {
      if (isReady && this.#closed === undefined) this.#send(leader, callers);
      else for (const { resolve } of callers) resolve({ type: "none" });
    }
  }

  #send(endpoint: Endpoint, callers: readonly Caller[]): void {
    const running = new SharedAttempt(this.#context, endpoint, callers);
    this.#running.add(running);
    void running.reply.then((reply) => {
      this.#running.delete(running);
      running.onReply(reply);
    });
  }
}

/** Ends a call that was aborted while it waited for the others. */
function isAwaited({ limits: { signal }, reject }: Caller): boolean {
  if (signal?.aborted !== true) return true;
  reject(signal.reason);
  return false;
}

class SharedAttempt {
  readonly #context: RetryContext;
  readonly #endpoint: Endpoint;
  /** `undefined`: the caller has given up. */
  readonly #callers: (Caller | undefined)[];
  readonly #attempt: Attempt<ClaimSeqResponse>;
  /** Functions that stop timers, and listening to signals. */
  readonly #releases: (() => void)[] = [];
  #awaited: number;

  constructor(context: RetryContext, endpoint: Endpoint, callers: readonly Caller[]) {
    this.#context = context;
    this.#endpoint = endpoint;
    this.#callers = [...callers];
    this.#awaited = callers.length;
    const send = () => ({ requests: callers });
    this.#attempt = attempt(context, endpoint, "claimSeq", send, Number.POSITIVE_INFINITY);
    for (const [index, { limits }] of callers.entries()) this.#limit(index, limits);
  }

  get reply(): Promise<Reply<ClaimSeqResponse>> {
    return this.#attempt.reply;
  }

  close(error: OracleError): void {
    for (const index of this.#callers.keys()) this.#giveUp(index, error, "the client was closed");
  }

  /** Most callers have more time than the attempt, and need no timer. */
  #limit(index: number, { deadlineMs, givenMs = deadlineMs, signal }: CallLimits): void {
    const { timers, aborts, timeoutMs } = this.#context;
    if (deadlineMs <= timeoutMs) {
      const why = `no answer within ${givenMs} ms`;
      const expire = (): void => this.#giveUp(index, new OracleError("TSO_DEADLINE", why), why);
      this.#releases.push(timers.afterKeepingAlive(deadlineMs, expire));
    }
    if (signal !== undefined)
      this.#releases.push(
        aborts.on(signal, () => this.#giveUp(index, signal.reason, "aborted by the caller")),
      );
  }

  #giveUp(index: number, cause: unknown, why: string): void {
    const caller = this.#callers[index];
    if (caller === undefined) return;
    this.#callers[index] = undefined;
    const detail = `the values may be taken; ${this.#endpoint}: ${why}`;
    caller.reject(new OracleError("TSO_OUTCOME_UNKNOWN", detail, { cause }));
    this.#awaited -= 1;
    if (this.#awaited === 0)
      this.#attempt.abandon(why, recordAbandoned(this.#attempt, this.#context));
  }

  /** Settles all callers. */
  onReply(reply: Reply<ClaimSeqResponse>): void {
    for (const release of this.#releases) release();
    if (reply.type === "answer") return this.#onAnswer(reply.value);
    const verdict = judge("claimSeq", this.#endpoint, reply);
    const { newSearch, timers } = this.#context;
    // the search is over, but all others begin with the leader that a hint names
    const error = newSearch().learn(this.#endpoint, verdict, timers.now());
    // which request of the call is invalid shows when each is sent alone
    if (error !== undefined && error.code !== "TSO_INVALID_ARGUMENT") {
      for (const caller of this.#callers) caller?.reject(error);
      return;
    }
    const mayBeApplied = "mayBeApplied" in verdict && verdict.mayBeApplied;
    this.#resolveAll(mayBeApplied ? `${this.#endpoint}: ${verdict.detail}` : undefined);
  }

  #onAnswer({ answers, epoch }: ClaimSeqResponse): void {
    if (epoch === undefined || answers.length !== this.#callers.length)
      return this.#resolveAll(`${this.#endpoint}: answered other requests than those it was sent`);
    const { leaders, timers } = this.#context;
    leaders.recordAnswer(this.#endpoint, epochFromParts(epoch.hi, epoch.lo), timers.now());
    for (const [index, answer] of answers.entries())
      this.#callers[index]?.resolve({ type: "answer", response: { answers: [answer], epoch } });
  }

  #resolveAll(uncertainty: string | undefined): void {
    for (const caller of this.#callers) caller?.resolve({ type: "none", uncertainty });
  }
}

/**
 * Requests with a claim: the application's own text, with which the same call always gets the same
 * values. Those that are made in one turn of the event loop travel together, each with an outcome
 * of its own. They are sent again until they are answered.
 */
import { type Epoch, epochFromParts } from "../../base/epoch.ts";
import { type ErrorCode, OracleError } from "../../base/errors.ts";
import type { ClaimedAnswer, ClaimSeqResponse } from "../../gen/tsoracle/node/v1/node.ts";
import { Status } from "../../grpc/core/status.ts";
import { CLAIM_BYTES_MAX } from "../../oracle/rules/limits.ts";
import type { Reading } from "../answers.ts";
import { type BlockRequest, checkWellFormed } from "../arguments.ts";
import { inCalls } from "../connection/claim-seq-request.ts";
import { FreshBlocks } from "../connection/claim-seq-response.ts";
import type { AskedBlocks } from "../connection/requests-with-claims.ts";
import { type CallLimits, limitsLeft } from "../limits.ts";
import type { SequenceBlock } from "../results.ts";
import type { Calls } from "../routing/calls.ts";
import type { RetryContext } from "../routing/retry.ts";
import { FirstAttempts } from "./first-attempts.ts";

/** Options of calls for values of sequences. */
export interface ClaimOptions {
  /**
   * Text of 1 to 256 bytes that stands for what the values are for, such as an order's id. Every
   * call with the same key, count and claim returns the same values, also from other processes.
   */
  readonly claim?: string | undefined;
  /**
   * A time at which nobody had asked with this claim yet, such as the order's date. Needed where
   * the server forgets old claims.
   */
  readonly since?: Date | number | undefined;
}

const MS_MAX = Number.MAX_SAFE_INTEGER;

/** Answers a caller with all of his blocks. */
export function resolveWith(settle: Settle, blocks: SequenceBlock[]): void {
  if (settle.wants === "block") settle.resolve(blocks[0] as SequenceBlock);
  else settle.resolve(blocks);
}

/** How to answer a caller, who wants the block of his request, or a list of blocks. */
export type Settle = { readonly reject: (reason: unknown) => void } & (
  | { readonly wants: "block"; readonly resolve: (block: SequenceBlock) => void }
  | { readonly wants: "blocks"; readonly resolve: (blocks: SequenceBlock[]) => void }
);

/** One object for each: a thousand may wait, and the garbage collector copies all that do. */
type Caller = AskedBlocks & Settle;

export class ClaimedBlocks {
  readonly #context: RetryContext;
  readonly #calls: Calls;
  /** For callers with limits of their own. */
  readonly #firstAttempts: FirstAttempts;
  readonly #defaults: CallLimits;
  /** Callers without limits of their own, that arrive before the next `process.nextTick`. */
  #arrivals: Caller[] = [];

  constructor(context: RetryContext, calls: Calls, defaults: CallLimits) {
    this.#context = context;
    this.#firstAttempts = new FirstAttempts(context);
    this.#calls = calls;
    this.#defaults = defaults;
  }

  /**
   * Settles with the blocks in the order of `blocks`, which must not change any more. `claim` was
   * checked.
   * @throws as `Calls.enter`
   */
  take(
    blocks: BlockRequest[],
    { claim = "", since }: ClaimOptions,
    limits: CallLimits,
    { wants, resolve, reject }: Settle,
  ): void {
    this.#calls.enter();
    const sinceMs = since === undefined ? undefined : Number(since);
    const caller = { blocks, claim, sinceMs, session: undefined, wants, resolve, reject } as Caller;
    const hasOwnLimits =
      limits.signal !== undefined || limits.deadlineMs !== this.#defaults.deadlineMs;
    if (hasOwnLimits) return void this.#askWithin(limits, caller);
    if (this.#arrivals.length === 0) process.nextTick(() => this.#askAll());
    this.#arrivals.push(caller);
  }

  close(error: OracleError): void {
    this.#firstAttempts.close(error);
  }

  async #askWithin(limits: CallLimits, caller: Caller): Promise<void> {
    const { timers } = this.#context;
    const endsAt = timers.now() + limits.deadlineMs;
    let uncertainty: string | undefined;
    try {
      const first = await this.#firstAttempts.ask(caller, limits);
      if (first.type === "answer") {
        const reading = readAnswers([caller], first.response);
        if (reading.type === "value") {
          this.#calls.leave();
          return answerAll([caller], reading.value);
        }
        uncertainty = reading.type === "malformed" ? reading.detail : undefined;
      } else uncertainty = first.uncertainty;
    } catch (error) {
      this.#calls.leave();
      return caller.reject(error);
    }
    await this.#ask([caller], limitsLeft(limits, endsAt - timers.now()), uncertainty);
  }

  #askAll(): void {
    const callers = this.#arrivals;
    this.#arrivals = [];
    for (const call of inCalls(callers)) void this.#ask(call, this.#defaults);
  }

  /** Settles all callers. `uncertainty`: why an earlier attempt may have been applied. */
  async #ask(callers: readonly Caller[], limits: CallLimits, uncertainty?: string): Promise<void> {
    try {
      const read = (answer: ClaimSeqResponse) => readAnswers(callers, answer);
      const call = { requests: callers };
      answerAll(
        callers,
        await this.#calls.run("claimSeq", call, limits, read, undefined, uncertainty),
      );
    } catch (error) {
      for (const { reject } of callers) reject(error);
    } finally {
      this.#calls.leave(callers.length);
    }
  }
}

/** @throws OracleError TSO_INVALID_ARGUMENT, naming the option and its range. */
export function checkClaim({ claim, since }: ClaimOptions): void {
  if (claim === undefined)
    throw invalidSince(since, "is only for a call with a claim: getSeq(key, count, { claim })");
  if (typeof claim !== "string") throw invalid(`claim ${claim} must be a string`);
  // a UTF-16 unit takes at most 3 bytes, and counting takes longer than all other checks
  if (claim === "" || 3 * claim.length > CLAIM_BYTES_MAX) {
    const bytes = claim.length > CLAIM_BYTES_MAX ? claim.length : Buffer.byteLength(claim);
    if (bytes < 1 || bytes > CLAIM_BYTES_MAX)
      throw invalid(`a claim of ${bytes} bytes must have 1 to ${CLAIM_BYTES_MAX}`);
  }
  checkWellFormed("claim", claim);
  const ms = Number(since ?? 0);
  if (!Number.isSafeInteger(ms) || ms < 0)
    throw invalidSince(since, `must be a Date or ms since 1970, 0 to ${MS_MAX}`);
}

/** Apart from `checkClaim`, where V8 would make a text of each date, in case it is needed. */
function invalidSince(since: unknown, rule: string): OracleError {
  return invalid(`since ${since} ${rule}`);
}

interface Answers {
  /** It has one for each request, with as many starts as blocks, or a refusal. */
  readonly response: ClaimSeqResponse;
  readonly epoch: Epoch;
}

function readAnswers(
  requests: readonly AskedBlocks[],
  response: ClaimSeqResponse,
): Reading<Answers> {
  const wire = response.epoch;
  if (wire === undefined) return { type: "malformed", detail: "answered without an epoch" };
  const epoch = epochFromParts(wire.hi, wire.lo);
  return answersEach(response, requests)
    ? { type: "value", value: { response, epoch }, epoch }
    : { type: "malformed", detail: "answered other claims than those that were asked" };
}

function answersEach(response: ClaimSeqResponse, requests: readonly AskedBlocks[]): boolean {
  if (response instanceof FreshBlocks)
    return (
      response.starts.length === requests.length &&
      requests.every(({ blocks }) => blocks.length === 1)
    );
  const { answers } = response;
  return (
    answers.length === requests.length &&
    requests.every(({ blocks }, index) => {
      const answer = answers[index];
      return answer?.refusal !== undefined || answer?.starts.length === blocks.length;
    })
  );
}

function answerAll(callers: readonly Caller[], { response, epoch }: Answers): void {
  for (let at = 0; at < callers.length; at++) {
    const caller = callers[at] as Caller;
    if (response instanceof FreshBlocks && caller.wants === "block")
      caller.resolve(granted(caller.blocks[0] as BlockRequest, response.starts[at], epoch));
    else answer(caller, response.answers[at] as ClaimedAnswer, epoch);
  }
}

function answer(caller: Caller, { starts, refusal }: ClaimedAnswer, epoch: Epoch): void {
  const { blocks, claim } = caller;
  if (refusal !== undefined) {
    const detail = `claim ${JSON.stringify(claim.slice(0, 40))}: ${refusal.message}`;
    return caller.reject(new OracleError(codeOf(refusal.code), detail));
  }
  if (caller.wants === "block")
    caller.resolve(granted(blocks[0] as BlockRequest, starts[0], epoch));
  else caller.resolve(blocks.map((block, at) => granted(block, starts[at], epoch)));
}

function granted({ key, count }: BlockRequest, start = 0n, epoch: Epoch): SequenceBlock {
  return { key, count, start, epoch };
}

/** Nothing was granted, whatever the code says. */
function codeOf(status: number): ErrorCode {
  switch (status) {
    case Status.INVALID_ARGUMENT:
      return "TSO_INVALID_ARGUMENT";
    case Status.ALREADY_EXISTS:
      return "TSO_CLAIM_DIFFERS";
    case Status.OUT_OF_RANGE:
      return "TSO_CLAIM_FORGOTTEN";
    case Status.RESOURCE_EXHAUSTED:
    case Status.FAILED_PRECONDITION:
      return "TSO_LIMIT_REACHED";
    default:
      return "TSO_SERVER_ERROR";
  }
}

function invalid(detail: string): OracleError {
  return new OracleError("TSO_INVALID_ARGUMENT", detail);
}

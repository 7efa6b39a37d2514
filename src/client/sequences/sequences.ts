/**
 * Sequence calls, made with a claim, in a session, or with neither if the server lacks sessions.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { readBatch, readBlock } from "../answers.ts";
import {
  type BlockRequest,
  checkBatch,
  checkBlock,
  formatBatch,
  formatBlock,
  invalid,
  u64Argument,
} from "../arguments.ts";
import { type CallLimits, callLimits, limitsLeft } from "../limits.ts";
import type { SequenceBlock, SequenceInfo } from "../results.ts";
import type { RetriedCalls } from "../routing/calls.ts";
import type { RetryContext } from "../routing/retry.ts";
import { FirstValues } from "./first-values.ts";
import { KnownSequences } from "./known-sequences.ts";
import { readLostRequest } from "./lost-request.ts";
import {
  checkBatchFields,
  checkSequenceOptions,
  type GetSeqOptions,
  resolveClaim,
  type SequenceOptions,
  type SequenceRequest,
} from "./options.ts";
import { SequenceQueue } from "./queue.ts";
import { Refused } from "./refused.ts";
import { SequenceSessions } from "./sessions.ts";
import { SharedBlocks } from "./shared-blocks.ts";

export interface SequencesParts {
  readonly context: RetryContext;
  readonly calls: RetriedCalls;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** The limits of calls without options. */
  readonly defaults: CallLimits;
  readonly checkSequences: boolean;
}

/** Implements `OracleClient.getSeq` and `OracleClient.getSeqBatch`. */
export class Sequences {
  readonly #context: RetryContext;
  readonly #calls: RetriedCalls;
  readonly #defaults: CallLimits;
  readonly #known: KnownSequences;
  readonly #firsts: FirstValues;
  readonly #queue: SequenceQueue;
  readonly #sessions: SequenceSessions;

  constructor({ context, calls, random, defaults, checkSequences }: SequencesParts) {
    this.#context = context;
    this.#calls = calls;
    this.#defaults = defaults;
    this.#known = new KnownSequences(checkSequences, context.logger);
    this.#firsts = new FirstValues(context, calls, this.#known);
    const shared = new SharedBlocks({
      timers: context.timers,
      deadlineMs: defaults.deadlineMs,
      request: (block, deadlineMs) => this.#takeBlock(block, { deadlineMs, signal: undefined }),
    });
    this.#queue = new SequenceQueue({
      context,
      calls,
      known: this.#known,
      takeShared: (key, callers) => shared.take(key, callers),
    });
    this.#sessions = new SequenceSessions(context, calls, this.#queue, random);
  }

  async next(key: string, count: number, options?: GetSeqOptions): Promise<SequenceBlock> {
    const block = { key, count };
    checkSequenceOptions("getSeq", options);
    if (typeof count === "object" && count !== null) {
      throw invalid("count must be a number, not an object: write getSeq(key, 1, options)");
    }
    checkBlock(block);
    const first = options?.first;
    const limits = callLimits(options, this.#defaults);
    const requests = [{ key, count, first, claim: options?.claim }];
    const hasLimits = options?.deadlineMs !== undefined || options?.signal !== undefined;
    const mayShare = options === undefined || (first !== undefined && !hasLimits);
    if (hasClaim(options)) {
      return onlyBlock(await this.#run(requests, limits, this.#claimer([block], options)));
    }
    return this.#run(requests, limits, (left) => {
      // `#run` passes `limits` itself unless the call has waited for its sequence to be created.
      // Such a call must not share a request, which would give it the entire default deadline again.
      const hasWaited = left !== limits;
      return mayShare && !hasWaited ? this.#queue.share(key, count) : this.#takeBlock(block, left);
    });
  }

  async batch(
    requests: readonly SequenceRequest[],
    options?: SequenceOptions,
  ): Promise<SequenceBlock[]> {
    checkBatch(requests);
    checkSequenceOptions("getSeqBatch", options);
    checkBatchFields(requests);
    const entries = requests.map(({ key, count }) => ({ key, count }));
    const limits = callLimits(options, this.#defaults);
    const claimed = requests.map((request) => ({ ...request, claim: options?.claim }));
    if (hasClaim(options)) return this.#run(claimed, limits, this.#claimer(entries, options));
    const shown = (): string => formatBatch(entries);
    const once = (left: CallLimits): Promise<SequenceBlock[]> =>
      this.#calls.run(
        "getSeqBatch",
        { entries },
        left,
        (answer) => readBatch(entries, answer),
        shown,
      );
    return this.#run(requests, limits, (left) => this.#take(entries, left, shown, once));
  }

  /** Creates a sequence unless it exists, and returns it in either case. */
  create(key: string, first: bigint): Promise<SequenceInfo> {
    return this.#calls.admit(() => this.#firsts.create({ key, first }, this.#defaults));
  }

  /** Notes a call of `initSeq`, so that a later call does not refuse its key as new. */
  expectKey<T>(key: string, initialised: Promise<T>): Promise<T> {
    return this.#firsts.expectKey(key, initialised);
  }

  close(): Promise<void> {
    // The session closes first, because queued callers would make it appear to be in use.
    const closed = this.#sessions.close();
    this.#queue.close();
    return closed;
  }

  /** Admits a call, creates its sequences if necessary, and then allocates with `take`. */
  #run<T>(
    requests: readonly SequenceRequest[],
    limits: CallLimits,
    take: (left: CallLimits) => Promise<T>,
  ): Promise<T> {
    let isReady = true;
    let hasFirst = false;
    for (const request of requests) {
      isReady &&= this.#firsts.isReady(request);
      if (request.first === undefined) continue;
      u64Argument("first", request.first);
      hasFirst = true;
    }
    this.#known.checkRunning(requests);
    const result = this.#calls.admit(() =>
      isReady ? take(limits) : this.#firsts.prepare(requests, limits).then(take),
    );
    if (!hasFirst) return result;
    const keys = requests.map(({ key }) => key);
    return result.catch((error: unknown) => {
      // The failure may be an outage that ends in a restore without these sequences.
      for (const key of keys) this.#known.forgetUnchecked(key);
      throw error;
    });
  }

  /**
   * Returns the function that allocates `blocks` with the claim in `options`.
   * @throws OracleError TSO_INVALID_ARGUMENT if the claim is invalid.
   */
  #claimer(
    blocks: BlockRequest[],
    options: SequenceOptions,
  ): (limits: CallLimits) => Promise<SequenceBlock[]> {
    const lost = readLostRequest(options.claim);
    if (lost !== undefined) {
      return (limits) => this.#sessions.resendLost(lost, blocks, limits, () => formatBatch(blocks));
    }
    const { claim, sinceMs } = resolveClaim(options);
    return async (limits) => {
      const answer = await this.#queue.send({ blocks, claim, sinceMs, session: undefined }, limits);
      if (answer instanceof Refused) throw answer.claimError(claim);
      return answer;
    };
  }

  async #takeBlock(request: BlockRequest, limits: CallLimits): Promise<SequenceBlock> {
    const shown = (): string => formatBlock(request);
    return onlyBlock(
      await this.#take([request], limits, shown, async (left) => [
        await this.#calls.run(
          "getSeq",
          request,
          left,
          (answer) => readBlock(request, answer),
          shown,
        ),
      ]),
    );
  }

  /** @param once Allocates the blocks without a session. That request must not be sent twice. */
  async #take(
    blocks: readonly BlockRequest[],
    limits: CallLimits,
    shown: () => string,
    once: (left: CallLimits) => Promise<SequenceBlock[]>,
  ): Promise<SequenceBlock[]> {
    const { timers } = this.#context;
    const endsAt = timers.now() + limits.deadlineMs;
    const taken = await this.#sessions.take(blocks, limits, shown);
    if (taken !== undefined) return taken;
    const ends = this.#known.begin(blocks);
    const granted = await once(limitsLeft(limits, endsAt - timers.now()));
    const error = this.#known.accept(granted, ends, false);
    if (error !== undefined) throw error;
    return granted;
  }
}

function hasClaim(options: SequenceOptions | undefined): options is SequenceOptions {
  return options?.claim !== undefined || options?.since !== undefined;
}

function onlyBlock([block]: readonly SequenceBlock[]): SequenceBlock {
  if (block === undefined) {
    throw new OracleError("TSO_SERVER_ERROR", "the server returned no block");
  }
  return block;
}

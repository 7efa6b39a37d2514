/**
 * Sequence calls, made with a claim, in a session, or with neither if the server lacks sessions.
 */
import { OracleError } from "../../base/errors.ts";
import { readBatch, readBlock } from "../answers.ts";
import {
  type BlockRequest,
  checkBatch,
  checkBlock,
  formatBatch,
  formatBlock,
} from "../arguments.ts";
import { type CallLimits, callLimits, limitsLeft } from "../limits.ts";
import type { SequenceBlock } from "../results.ts";
import type { Calls } from "../routing/calls.ts";
import type { RetryContext } from "../routing/retry.ts";
import { readLostRequest } from "./lost-request.ts";
import {
  checkBatchFields,
  checkSequenceOptions,
  resolveClaim,
  type SequenceOptions,
} from "./options.ts";
import { SequenceQueue } from "./queue.ts";
import { Refused } from "./refused.ts";
import { Sessions } from "./sessions.ts";
import { SharedBlocks } from "./shared-blocks.ts";

export interface SequencesParts {
  readonly context: RetryContext;
  readonly calls: Calls;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** The limits of calls without options. */
  readonly defaults: CallLimits;
}

/** Implements `OracleClient.getSeq` and `OracleClient.getSeqBatch`. */
export class Sequences {
  readonly #context: RetryContext;
  readonly #calls: Calls;
  readonly #defaults: CallLimits;
  readonly #queue: SequenceQueue;
  readonly #sessions: Sessions;

  constructor({ context, calls, random, defaults }: SequencesParts) {
    this.#context = context;
    this.#calls = calls;
    this.#defaults = defaults;
    const shared = new SharedBlocks({
      timers: context.timers,
      deadlineMs: defaults.deadlineMs,
      request: (block, deadlineMs) => this.#takeBlock(block, { deadlineMs, signal: undefined }),
    });
    this.#queue = new SequenceQueue({
      context,
      calls,
      takeShared: (key, callers) => shared.take(key, callers),
    });
    this.#sessions = new Sessions(context, calls, this.#queue, random);
  }

  async next(key: string, count: number, options?: SequenceOptions): Promise<SequenceBlock> {
    const block = { key, count };
    checkSequenceOptions("getSeq", options);
    checkBlock(block);
    const limits = callLimits(options, this.#defaults);
    if (hasClaim(options)) return onlyBlock(await this.#takeClaimed([block], options, limits));
    return this.#calls.admit(() =>
      limits === this.#defaults ? this.#queue.share(key, count) : this.#takeBlock(block, limits),
    );
  }

  async batch(
    requests: readonly BlockRequest[],
    options?: SequenceOptions,
  ): Promise<SequenceBlock[]> {
    checkBatch(requests);
    checkSequenceOptions("getSeqBatch", options);
    checkBatchFields(requests, options?.claim);
    const entries = requests.map(({ key, count }) => ({ key, count }));
    const limits = callLimits(options, this.#defaults);
    if (hasClaim(options)) return this.#takeClaimed(entries, options, limits);
    const shown = (): string => formatBatch(entries);
    return this.#calls.admit(() =>
      this.#take(entries, limits, shown, (left) =>
        this.#calls.run(
          "getSeqBatch",
          { entries },
          left,
          (answer) => readBatch(entries, answer),
          shown,
        ),
      ),
    );
  }

  close(): Promise<void> {
    return this.#sessions.close();
  }

  #takeClaimed(
    blocks: BlockRequest[],
    options: SequenceOptions,
    limits: CallLimits,
  ): Promise<SequenceBlock[]> {
    const lost = readLostRequest(options.claim);
    if (lost !== undefined)
      return this.#calls.admit(() =>
        this.#sessions.resendLost(lost, blocks, limits, () => formatBatch(blocks)),
      );
    const { claim, sinceMs } = resolveClaim(options);
    return this.#calls.admit(async () => {
      const answer = await this.#queue.send({ blocks, claim, sinceMs, session: undefined }, limits);
      if (answer instanceof Refused) throw answer.claimError(claim);
      return answer;
    });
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
    return taken ?? once(limitsLeft(limits, endsAt - timers.now()));
  }
}

function hasClaim(options: SequenceOptions | undefined): options is SequenceOptions {
  return options?.claim !== undefined || options?.since !== undefined;
}

function onlyBlock([block]: readonly SequenceBlock[]): SequenceBlock {
  if (block === undefined)
    throw new OracleError("TSO_SERVER_ERROR", "the server returned no block");
  return block;
}

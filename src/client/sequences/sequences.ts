/** Calls for values of sequences: with a claim, in a session, or for servers that keep neither. */
import { OracleError } from "../../base/errors.ts";
import type { ClientTimers } from "../../timers.ts";
import { readBatch, readBlock } from "../answers.ts";
import { type BlockRequest, checkBatch, checkBlock, shownBatch, shownBlock } from "../arguments.ts";
import { type CallLimits, callLimits } from "../limits.ts";
import type { SequenceBlock } from "../results.ts";
import type { Calls } from "../routing/calls.ts";
import type { RetryContext } from "../routing/retry.ts";
import { captureSettlers, latestReject, latestResolve } from "../settlers.ts";
import { ClaimedBlocks, checkClaim, resolveWith, type Settle } from "./claimed-blocks.ts";
import { readLostRequest } from "./lost-request.ts";
import { checkBatchFields, checkSequenceOptions, type SequenceOptions } from "./options.ts";
import type { Sessions } from "./sessions.ts";
import { SharedBlocks } from "./shared-blocks.ts";

export interface SequencesParts {
  readonly context: RetryContext;
  readonly calls: Calls;
  readonly sessions: Sessions;
  /** Of calls without limits of their own. */
  readonly defaults: CallLimits;
}

/** See `OracleClient`, whose methods these are. */
export class Sequences {
  readonly #calls: Calls;
  readonly #sessions: Sessions;
  readonly #timers: ClientTimers;
  readonly #defaults: CallLimits;
  readonly #blocks: SharedBlocks;
  readonly #claims: ClaimedBlocks;
  /** They were checked. */
  #latestBlocks: BlockRequest[] = [];

  constructor({ context, calls, sessions, defaults }: SequencesParts) {
    const { timers } = context;
    this.#calls = calls;
    this.#sessions = sessions;
    this.#timers = timers;
    this.#defaults = defaults;
    this.#claims = new ClaimedBlocks(context, calls, defaults);
    this.#blocks = new SharedBlocks({
      timers,
      deadlineMs: defaults.deadlineMs,
      request: (block, leftMs) =>
        this.#requestBlock(block, { deadlineMs: leftMs, signal: undefined }),
    });
  }

  next(key: string, count: number, options?: SequenceOptions): Promise<SequenceBlock> {
    if (!hasClaim(options)) return this.#nextBlock(key, count, options);
    // without `await` or an object too many: a thousand callers may be answered in one turn
    const promise = new Promise<SequenceBlock>(captureSettlers);
    const settle = { wants: "block", resolve: latestResolve, reject: latestReject } as const;
    try {
      checkSequenceOptions("getSeq", options);
      this.#claim(this.#checkedBlocks(key, count), options, settle);
    } catch (error) {
      settle.reject(error);
    }
    return promise;
  }

  /** Most calls ask for as many values of the same sequence as the one before. */
  #checkedBlocks(key: string, count: number): BlockRequest[] {
    const latest = this.#latestBlocks[0];
    if (latest?.key !== key || latest.count !== count) {
      const block = { key, count };
      checkBlock(block);
      this.#latestBlocks = [block];
    }
    return this.#latestBlocks;
  }

  async #nextBlock(
    key: string,
    count: number,
    options: SequenceOptions | undefined,
  ): Promise<SequenceBlock> {
    checkSequenceOptions("getSeq", options);
    checkBlock({ key, count });
    const limits = callLimits(options, this.#defaults);
    // counts the callers here, because one request can serve several
    return this.#calls.admit(() =>
      limits === this.#defaults
        ? this.#blocks.next(key, count)
        : this.#requestBlock({ key, count }, limits),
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
    if (hasClaim(options))
      return new Promise((resolve, reject) =>
        this.#claim(entries, options, { wants: "blocks", resolve, reject }),
      );
    const limits = callLimits(options, this.#defaults);
    const shown = (): string => shownBatch(entries);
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

  async close(error: OracleError): Promise<void> {
    this.#claims.close(error);
    await this.#sessions.close(error);
  }

  /** @param blocks must not change any more */
  #claim(blocks: BlockRequest[], options: SequenceOptions, settle: Settle): void {
    const { deadlineMs, signal } = options;
    const hasLimits = deadlineMs !== undefined || signal !== undefined;
    const limits = hasLimits ? callLimits(options, this.#defaults) : this.#defaults;
    const lost = readLostRequest(options.claim);
    if (lost !== undefined) {
      const shown = (): string => shownBatch(blocks);
      const ask = () => this.#sessions.askAgain(lost, blocks, limits, shown);
      this.#calls.admit(ask).then((taken) => resolveWith(settle, taken), settle.reject);
      return;
    }
    checkClaim(options);
    this.#claims.take(blocks, options, limits, settle);
  }

  async #requestBlock(request: BlockRequest, limits: CallLimits): Promise<SequenceBlock> {
    const shown = (): string => shownBlock(request);
    const [block] = await this.#take([request], limits, shown, async (left) => [
      await this.#calls.run("getSeq", request, left, (answer) => readBlock(request, answer), shown),
    ]);
    if (block === undefined) throw new OracleError("TSO_SERVER_ERROR", "answered no block");
    return block;
  }

  /** @param once takes them from servers without sessions, which must not be asked twice */
  async #take(
    blocks: readonly BlockRequest[],
    limits: CallLimits,
    shown: () => string,
    once: (left: CallLimits) => Promise<SequenceBlock[]>,
  ): Promise<SequenceBlock[]> {
    const startedAt = this.#timers.now();
    const taken = await this.#sessions.take(blocks, limits, shown);
    if (taken !== undefined) return taken;
    const deadlineMs = Math.max(
      1,
      Math.round(limits.deadlineMs - (this.#timers.now() - startedAt)),
    );
    return once({ ...limits, deadlineMs });
  }
}

function hasClaim(options: SequenceOptions | undefined): options is SequenceOptions {
  return options?.claim !== undefined || options?.since !== undefined;
}

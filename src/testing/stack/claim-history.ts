/**
 * What clients were answered to requests that are granted once, and its judgement. A claim here is
 * whatever identifies a request: copies of it must get the same blocks.
 */

import { type ClaimedBlock, checkClaims, type RefusedClaim } from "../../checkers/claims.ts";
import type { Answered } from "../../checkers/oracle.ts";
import { checkSequence, type SequenceRequest } from "../../checkers/sequences.ts";
import type { OracleView } from "../../oracle/driver.ts";

export interface ClaimHistoryOptions {
  /** Only the requests in this history take numbers of these sequences. */
  readonly keys: readonly string[];
  /** For how long claims must be kept, ms. */
  readonly keptMs: number;
  /** Whether a claim without any block in the end may have taken one. */
  readonly areForgotten: boolean;
}

/** A request that may have taken a block. */
interface Ask {
  readonly key: string;
  readonly claim: string;
  readonly count: number;
  readonly invokedAt: bigint;
}

export class ClaimHistory {
  readonly #options: ClaimHistoryOptions;
  readonly #asks: Ask[] = [];
  readonly #blocks: ClaimedBlock[] = [];
  readonly #refusals: RefusedClaim[] = [];
  /** Requests without a claim. */
  readonly #plain: SequenceRequest[] = [];

  constructor(options: ClaimHistoryOptions) {
    this.#options = options;
  }

  asked(ask: Ask): void {
    this.#asks.push(ask);
  }

  answered(block: ClaimedBlock): void {
    this.#blocks.push(block);
  }

  refused(refusal: RefusedClaim): void {
    this.#refusals.push(refusal);
  }

  /** A request without a claim. */
  plain(request: SequenceRequest, times: Answered): void {
    this.#plain.push(request);
    const { answer } = request;
    if (answer === undefined) return;
    request.blocks.forEach((block, index) => {
      this.#blocks.push({ ...block, first: answer.starts[index] ?? -1n, ...times });
    });
  }

  /**
   * Judges all answers.
   * @param view the state in the end, of which an operator could read all claims
   * @param times of that reading
   * @returns `undecided`: as `OracleCallers.judge`
   */
  judge(
    view: OracleView,
    times: Answered,
  ): { readonly violations: readonly object[]; readonly undecided: boolean } {
    const { keys, keptMs } = this.#options;
    const recorded = [...(view.claims?.claims() ?? [])]
      .filter(({ key }) => keys.includes(key))
      .map(
        ({ key, name: claim, first, count }): ClaimedBlock => ({
          key,
          claim,
          first,
          count,
          ...times,
        }),
      );
    const blocks = [...this.#blocks, ...recorded];
    const reads = keys.flatMap((key) => {
      const next = view.sequence(key)?.next;
      return next === undefined ? [] : [{ key, next, ...times }];
    });
    const requests = [...this.#plain, ...this.#claimed(blocks)];
    const gaps = checkSequence({ requests, reads }).violations;
    const wrong = gaps.filter(({ type }) => type !== "undecided");
    return {
      violations: [...checkClaims({ blocks, refusals: this.#refusals, keptMs }), ...wrong],
      undecided: wrong.length < gaps.length,
    };
  }

  /**
   * Each block of a claim as one request: from the first that asked for it until its first answer.
   * Where claims are kept, one without any block has taken none.
   */
  #claimed(blocks: readonly ClaimedBlock[]): readonly SequenceRequest[] {
    const answered = new Map<string, ClaimedBlock>();
    for (const block of blocks) {
      const { key, claim, respondedAt } = block;
      if (claim === undefined) continue;
      const known = answered.get(`${key} ${claim}`);
      if (known === undefined || respondedAt < known.respondedAt)
        answered.set(`${key} ${claim}`, block);
    }
    const first = new Map<string, Ask>();
    for (const ask of this.#asks) {
      const id = `${ask.key} ${ask.claim} ${ask.count}`;
      if (ask.invokedAt < (first.get(id)?.invokedAt ?? ask.invokedAt + 1n)) first.set(id, ask);
    }
    return [...first.values()].flatMap(({ key, claim, count, invokedAt }): SequenceRequest[] => {
      const block = answered.get(`${key} ${claim}`);
      const request = { blocks: [{ key, count }], invokedAt };
      if (block === undefined) return this.#options.areForgotten ? [request] : [];
      if (block.count !== count) return [];
      return [{ ...request, answer: { starts: [block.first], respondedAt: block.respondedAt } }];
    });
  }
}

/** Runs concurrent callers on one client without pauses, and records their results. */

import type { OracleClient } from "../../../src/client/index.ts";
import { checkTimestampOrder } from "../../../src/testing/checkers/oracle.ts";
import { checkSequence } from "../../../src/testing/checkers/sequences.ts";
import { until } from "../until.ts";

const KINDS = ["getTs", "getSeq"] as const;
type Kind = (typeof KINDS)[number];

interface Answer {
  readonly value: bigint;
  readonly invokedAt: bigint;
  readonly respondedAt: bigint;
}

export class CallLoad {
  readonly #answers: Readonly<Record<Kind, Answer[]>> = { getTs: [], getSeq: [] };
  readonly #failed: string[] = [];
  readonly #key: string;
  readonly #callers: readonly Promise<void>[];
  #isOver = false;

  /**
   * @param callers the number of callers for each kind of call
   * @param key a sequence that has not been used yet
   */
  constructor(client: OracleClient, callers: number, key = "orders") {
    this.#key = key;
    const asks = {
      getTs: () => client.getTs(),
      getSeq: async () => (await client.getSeq(key)).start,
    };
    this.#callers = KINDS.flatMap((kind) =>
      Array.from({ length: callers }, () => this.#call(kind, asks[kind])),
    );
  }

  /**
   * Waits until `count` more calls of each kind have been answered.
   * @throws Error if a call has failed
   */
  async progress(count: number): Promise<void> {
    const goals = KINDS.map((kind) => [kind, this.#answers[kind].length + count] as const);
    await until(`${count} more calls of each kind are answered`, () => {
      if (this.#failed.length > 0) throw new Error(this.#failed.join("\n"));
      return goals.every(([kind, goal]) => this.#answers[kind].length >= goal) || undefined;
    });
  }

  /**
   * Stops the load. Returns the failed calls and the violations: missing or duplicate sequence
   * numbers, and timestamps that do not increase.
   */
  async end(): Promise<readonly unknown[]> {
    this.#isOver = true;
    await Promise.all(this.#callers);
    const timestamps = this.#answers.getTs.map(({ value, ...times }) => ({
      first: value,
      count: 1,
      ...times,
    }));
    const requests = this.#answers.getSeq.map(({ value, invokedAt, respondedAt }) => ({
      blocks: [{ key: this.#key, count: 1 }],
      invokedAt,
      answer: { starts: [value], respondedAt },
    }));
    return [
      ...this.#failed,
      ...checkTimestampOrder(timestamps),
      ...checkSequence({ requests }).violations,
    ];
  }

  /** Returns a readable summary of the call counts and the worst latencies. */
  figures(): string {
    return KINDS.map((kind) => {
      const worstNs = this.#answers[kind].reduce(
        (worst, { invokedAt, respondedAt }) => Math.max(worst, Number(respondedAt - invokedAt)),
        0,
      );
      return `${kind}: ${this.#answers[kind].length} calls, the worst ${Math.round(worstNs / 1e6)} ms`;
    }).join("; ");
  }

  /** A caller stops at its first failure, because its client may have been closed. */
  async #call(kind: Kind, ask: () => Promise<bigint>): Promise<void> {
    while (!this.#isOver) {
      const invokedAt = process.hrtime.bigint();
      try {
        const value = await ask();
        this.#answers[kind].push({ value, invokedAt, respondedAt: process.hrtime.bigint() });
      } catch (error) {
        this.#failed.push(`${kind}: ${error}`);
        return;
      }
    }
  }
}

/** Callers of one client that call again as soon as they are answered, and what they were told. */

import { checkTimestampOrder } from "../../../src/checkers/oracle.ts";
import { checkSequence } from "../../../src/checkers/sequences.ts";
import type { OracleClient } from "../../../src/client/index.ts";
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

  /** `callers`: for each kind of call. `key`: of a sequence that has granted nothing yet. */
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
   * Returns when so many more calls of each kind were answered.
   *
   * @throws Error where a call has failed.
   */
  async progress(count: number): Promise<void> {
    const goals = KINDS.map((kind) => [kind, this.#answers[kind].length + count] as const);
    await until(`${count} more calls of each kind are answered`, () => {
      if (this.#failed.length > 0) throw new Error(this.#failed.join("\n"));
      return goals.every(([kind, goal]) => this.#answers[kind].length >= goal) || undefined;
    });
  }

  /**
   * Ends the load. Returns the calls that failed, and what no correct oracle could have answered:
   * sequence values that are missing or doubled, and timestamps that do not rise.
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

  /** For people. */
  figures(): string {
    return KINDS.map((kind) => {
      const worstNs = this.#answers[kind].reduce(
        (worst, { invokedAt, respondedAt }) => Math.max(worst, Number(respondedAt - invokedAt)),
        0,
      );
      return `${kind}: ${this.#answers[kind].length} calls, the worst ${Math.round(worstNs / 1e6)} ms`;
    }).join("; ");
  }

  /** A caller ends with the first call that fails: its client may be closed. */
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

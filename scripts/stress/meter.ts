/** Throughput and latency by second, from what clients were told so far. */
import type { Answered } from "../../src/checkers/oracle.ts";
import type { Seen } from "../../test/support/processes/client-history.ts";
import { quantile } from "../sim/distribution.ts";

export interface Second {
  /** Calls that brought a value. */
  readonly calls: number;
  /** Calls without an answer, or whose outcome is unknown. */
  readonly failed: number;
  /** 0 where no call brought a value, ms. */
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly worstMs: number;
}

/** What ended in one second. */
interface Ended {
  /** Calls that brought a value, ms. */
  readonly tookMs: number[];
  failed: number;
}

export class Meter {
  readonly #from: bigint;
  /** What was read before, by list. */
  readonly #known = new Map<readonly unknown[], number>();
  readonly #seconds: Ended[] = [];
  readonly #answeredAt: bigint[] = [];

  /** `from`: when the first second begins, on the clock of the calls. */
  constructor(from: bigint) {
    this.#from = from;
  }

  /** Reads what has come since the last time. The lists only grow. */
  read(seen: readonly Seen[]): void {
    for (const { timestamps, sequences, safePoints, frontiers, grants, failed } of seen) {
      for (const list of [timestamps, safePoints, frontiers, grants])
        for (const call of this.#newOf<Answered>(list)) this.#add(call);
      for (const { invokedAt, answer } of this.#newOf(sequences))
        if (answer !== undefined) this.#add({ invokedAt, respondedAt: answer.respondedAt });
      for (const { respondedAt } of this.#newOf(failed)) {
        const second = this.#at(respondedAt);
        if (second !== undefined) second.failed += 1;
      }
    }
  }

  /** Those that have begun, in order. */
  seconds(): readonly Second[] {
    return this.#seconds.map(figuresOf);
  }

  /** When calls brought a value, in order. */
  answeredAt(): readonly bigint[] {
    return this.#answeredAt.toSorted((a, b) => Number(a - b));
  }

  second(index: number): Second {
    return figuresOf(this.#seconds[index] ?? { tookMs: [], failed: 0 });
  }

  #newOf<T>(list: readonly T[]): readonly T[] {
    const known = this.#known.get(list) ?? 0;
    this.#known.set(list, list.length);
    return list.slice(known);
  }

  #add({ invokedAt, respondedAt }: Answered): void {
    this.#answeredAt.push(respondedAt);
    this.#at(respondedAt)?.tookMs.push(Number(respondedAt - invokedAt) / 1e6);
  }

  /** `undefined` before the first one. */
  #at(time: bigint): Ended | undefined {
    const index = Math.floor(Number(time - this.#from) / 1e9);
    if (index < 0) return undefined;
    while (this.#seconds.length <= index) this.#seconds.push({ tookMs: [], failed: 0 });
    return this.#seconds[index];
  }
}

function figuresOf({ tookMs, failed }: Ended): Second {
  const sorted = tookMs.toSorted((a, b) => a - b);
  return {
    calls: sorted.length,
    failed,
    medianMs: quantile(sorted, 0.5),
    p99Ms: quantile(sorted, 0.99),
    worstMs: quantile(sorted, 1),
  };
}

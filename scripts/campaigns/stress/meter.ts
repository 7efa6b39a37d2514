/** Computes throughput and latency for each second from the responses recorded so far. */
import type { Answered } from "../../../src/testing/checkers/oracle.ts";
import type { Seen } from "../../../test/support/processes/client-history.ts";
import { quantile } from "../sim/distribution.ts";

export interface Second {
  /** The number of calls that returned a value. */
  readonly calls: number;
  /** The number of calls that had no response or an unknown outcome. */
  readonly failed: number;
  /** The median latency in milliseconds, or 0 if no call returned a value. */
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly worstMs: number;
}

/** The calls that completed within one second. */
interface Ended {
  /** The latencies of the calls that returned a value, in milliseconds. */
  readonly tookMs: number[];
  failed: number;
}

export class Meter {
  readonly #from: bigint;
  /** The number of entries already read from each list. */
  readonly #known = new Map<readonly unknown[], number>();
  readonly #seconds: Ended[] = [];
  readonly #answeredAt: bigint[] = [];

  /** @param from the start of the first second, on the clock that times the calls */
  constructor(from: bigint) {
    this.#from = from;
  }

  /** Reads the entries added since the previous call. The lists are append-only. */
  read(seen: readonly Seen[]): void {
    for (const { timestamps, sequences, safePoints, frontiers, grants, failed } of seen) {
      for (const list of [timestamps, safePoints, frontiers, grants]) {
        for (const call of this.#newOf<Answered>(list)) this.#add(call);
      }
      for (const { invokedAt, answer } of this.#newOf(sequences)) {
        if (answer !== undefined) this.#add({ invokedAt, respondedAt: answer.respondedAt });
      }
      for (const { respondedAt } of this.#newOf(failed)) {
        const second = this.#at(respondedAt);
        if (second !== undefined) second.failed += 1;
      }
    }
  }

  /** Returns the statistics of each second that has started, in order. */
  seconds(): readonly Second[] {
    return this.#seconds.map(figuresOf);
  }

  /** Returns the times at which calls returned a value, in ascending order. */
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

  /** Returns `undefined` for a time before the first second. */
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

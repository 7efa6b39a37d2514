/** The numbers that callers have received, and those that must never be issued again. */
import assert from "node:assert/strict";

/** One more than the highest known number of each sequence. */
export type NextNumbers = ReadonlyMap<string, bigint>;

export class Numbers {
  /** What complete records of all callers would show. */
  received: NextNumbers = new Map();
  /** The lowest numbers that a call which begins now may receive. */
  floor: NextNumbers = new Map();
  /** Whether a margin or a drill has taken numbers, so that files can be ahead of `received`. */
  hasUnrecorded = false;
  /** The numbers since the last loss. Concurrent calls have one floor, but must differ too. */
  readonly #issued = new Set<string>();

  /** @param floor the floor when the call began */
  add(key: string, number: bigint, floor: NextNumbers): void {
    const name = `number ${number} of ${key}`;
    const lowest = floor.get(key) ?? 0n;
    assert(number >= lowest, `${name} was issued, although ${lowest - 1n} is known to be in use`);
    assert(!this.#issued.has(name), `${name} was issued twice`);
    this.#issued.add(name);
    const next = new Map([[key, number + 1n]]);
    this.received = findHighest([this.received, next]);
    this.protect([next]);
  }

  /**
   * After a loss of data, allows the numbers that none of `sources` has to be issued again. The
   * limits of "A backup is consistent" and "Outdated data issues nothing" permit that.
   */
  keepOnly(sources: readonly NextNumbers[]): void {
    this.floor = findHighest(sources);
    this.#issued.clear();
  }

  /** Records that the cluster has learnt of more sources. */
  protect(sources: readonly NextNumbers[]): void {
    this.floor = findHighest([this.floor, ...sources]);
  }
}

export function findHighest(sources: readonly NextNumbers[]): NextNumbers {
  const highest = new Map<string, bigint>();
  for (const [key, next] of sources.flatMap((source) => [...source])) {
    if (next > (highest.get(key) ?? 0n)) highest.set(key, next);
  }
  return highest;
}

/** Returns the numbers that both have. */
export function limitTo(source: NextNumbers, limits: NextNumbers): NextNumbers {
  return new Map(
    Array.from(source, ([key, next]) => {
      const limit = limits.get(key) ?? 0n;
      return [key, next < limit ? next : limit];
    }),
  );
}

/** Whether `source` has a number that `other` lacks. */
export function isAhead(source: NextNumbers, other: NextNumbers): boolean {
  return [...source].some(([key, next]) => next > (other.get(key) ?? 0n));
}

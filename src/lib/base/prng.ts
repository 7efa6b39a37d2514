/**
 * A seeded pseudorandom number generator. The same seed yields the same numbers on every machine.
 * It is not cryptographically secure.
 */
export interface Prng {
  /** A number in [0, 1) with 32 random bits. */
  next(): number;
  /** An integer in [0, bound). */
  below(bound: number): number;
  /** True with this probability. */
  chance(probability: number): boolean;
  pick<T>(items: readonly [T, ...T[]]): T;
}

/**
 * The generator mulberry32: 32 bits of state and a period of 2^32. Every seed works equally well.
 */
export function createPrng(seed: number): Prng {
  let state = seed >>> 0;
  return prngFrom(() => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000;
  });
}

/** @param next returns numbers in [0, 1) */
export function prngFrom(next: () => number): Prng {
  const below = (bound: number): number => Math.floor(next() * bound);
  return {
    next,
    below,
    chance: (probability) => next() < probability,
    pick: (items) => items[below(items.length)] ?? items[0],
  };
}

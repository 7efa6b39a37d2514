/**
 * Concurrent runs of `tsoracle verify` share the same sequences, and use block sizes to tell their
 * values apart. Each run allocates blocks of one prime size, derived from its run number, which is
 * not reused until hundreds more runs have started. A gap smaller than the smallest size therefore
 * comes from no run. A gap that is a multiple of this run's size comes from no single other run,
 * because no prime is a multiple of another.
 */
export interface BlockSizes {
  /** Every run on these servers uses a block size of at least this, and less than twice this. */
  readonly least: number;
  readonly own: number;
}

/** Below this size, there are too few primes to tell runs apart. */
const DISTINGUISHABLE_MIN = 1_024;

/** @param run The number of this run. */
export function blockSizes(least: number, run: bigint): BlockSizes {
  const primes: number[] = [];
  for (let size = least; size < largestBlock(least); size++) if (isPrime(size)) primes.push(size);
  return { least, own: primes[Number(run % BigInt(primes.length || 1))] ?? least };
}

/** Returns an upper bound for the block size of every run. */
export function largestBlock(least: number): number {
  return 2 * least - 1;
}

function isPrime(value: number): boolean {
  for (let factor = 2; factor * factor <= value; factor++) if (value % factor === 0) return false;
  return value > 1;
}

/**
 * Attributes a gap of this length. Returns "none" if no run's blocks could have caused it, "own" if
 * its values were allocated for this run, and "others" otherwise.
 */
export function attributeGap(
  length: bigint,
  { least, own }: BlockSizes,
): "none" | "own" | "others" {
  if (length < least) return "none";
  return least >= DISTINGUISHABLE_MIN && length % BigInt(own) === 0n ? "own" : "others";
}

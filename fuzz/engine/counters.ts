/** The branch counters that `instrument.js` adds to `src`. Without that hook, there are none. */

const COUNTERS_MAX = 2 ** 17;

const counts = new Uint8ClampedArray(COUNTERS_MAX);
/** A view of four counters at a time. Most are zero, so this shortens a scan. */
const groups = new Int32Array(counts.buffer);
let used = 0;

/** Returns the counters of one module, each of which stops at 255. */
export function allocateCounters(count: number): Uint8ClampedArray {
  if (used + count > COUNTERS_MAX) {
    throw new Error(`src has more than ${COUNTERS_MAX} branches: raise COUNTERS_MAX`);
  }
  used += count;
  return counts.subarray(used - count, used);
}

export function resetCounters(): void {
  counts.fill(0, 0, used);
}

/** The branches that the inputs of one run have taken, and roughly how often. */
export class Coverage {
  /** For each branch, the highest bit of every count that it has had. */
  readonly #magnitudes = new Uint8Array(COUNTERS_MAX);

  get branches(): number {
    return this.#magnitudes.filter((bits) => bits !== 0).length;
  }

  /** Records the current counters, and returns whether any of them has a new magnitude. */
  recordCounters(): boolean {
    let isNew = false;
    for (let group = 0; 4 * group < used; group++) {
      if (groups[group] === 0) continue;
      for (let branch = 4 * group; branch < 4 * group + 4; branch++) {
        const before = this.#magnitudes[branch] ?? 0;
        const after = before | highestBitOf(counts[branch] ?? 0);
        this.#magnitudes[branch] = after;
        isNew ||= after !== before;
      }
    }
    return isNew;
  }
}

function highestBitOf(count: number): number {
  return count === 0 ? 0 : 1 << (31 - Math.clz32(count));
}

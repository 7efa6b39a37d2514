import { type Field, sizeOf } from "./field.ts";

/** The table size in octets. This is HTTP/2's initial value (RFC 9113, 6.5.2), which we keep. */
export const TABLE_SIZE = 4096;

/**
 * Maximum number of entries: each counts at least 32 octets. A power of two, so that indices of the
 * ring wrap with a bit mask.
 */
const CAPACITY = TABLE_SIZE / 32;
const NOTHING: Field = ["", ""];

/** The dynamic table of RFC 7541 (2.3.2), in a ring buffer. */
export class DynamicTable {
  /** Number of changes so far. */
  changes = 0;
  readonly #ring: Field[] = new Array(CAPACITY).fill(NOTHING);
  #newest = 0;
  #count = 0;
  #size = 0;
  #limit = TABLE_SIZE;

  /** The size in octets, as RFC 7541 counts it (4.1). */
  get size(): number {
    return this.#size;
  }

  /** The newest entry has the index 0. Returns `undefined` for an index after the oldest. */
  at(index: number): Field | undefined {
    return index < this.#count ? this.#ring[(this.#newest - index) & (CAPACITY - 1)] : undefined;
  }

  /**
   * Adds `field`, and evicts the oldest entries to make room. A field that is larger than the whole
   * table empties it and is not added, which is not an error (RFC 7541, 4.4).
   */
  add(field: Field): void {
    this.changes += 1;
    const size = sizeOf(field);
    this.#shrinkTo(this.#limit - size);
    if (size > this.#limit) return;
    this.#newest = (this.#newest + 1) & (CAPACITY - 1);
    this.#ring[this.#newest] = field;
    this.#count += 1;
    this.#size += size;
  }

  /** `limit` is at most `TABLE_SIZE`. */
  resize(limit: number): void {
    if (limit === this.#limit) return;
    this.changes += 1;
    this.#limit = limit;
    this.#shrinkTo(limit);
  }

  #shrinkTo(size: number): void {
    while (this.#size > size && this.#count > 0) {
      this.#count -= 1;
      const oldest = (this.#newest - this.#count) & (CAPACITY - 1);
      this.#size -= sizeOf(this.#ring[oldest] ?? NOTHING);
      this.#ring[oldest] = NOTHING;
    }
  }
}

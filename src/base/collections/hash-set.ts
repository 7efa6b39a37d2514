/** Hashes of 32 bits, with a sign. It is filled several times as fast as a `Set`. */
export class HashSet {
  /** A power of two of slots, half of which are used at most. 0 is a free one. */
  #slots: number[];
  #used = 0;
  #hasZero = false;

  /** @param expected how many it has room for before it grows */
  constructor(expected: number) {
    this.#slots = freeSlots(2 ** Math.ceil(Math.log2(4 * Math.max(1, expected))));
  }

  /** Returns false where the hash was there already. */
  add(hash: number): boolean {
    if (hash === 0) {
      const isNew = !this.#hasZero;
      this.#hasZero = true;
      return isNew;
    }
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = hash & mask;
    for (; slots[slot] !== 0; slot = (slot + 1) & mask) if (slots[slot] === hash) return false;
    slots[slot] = hash;
    this.#used += 1;
    if (2 * this.#used > slots.length) this.#grow();
    return true;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = freeSlots(2 * old.length);
    this.#used = 0;
    for (const hash of old) if (hash !== 0) this.add(hash);
  }
}

/** Not a typed array: to allocate and free one takes longer than to fill the set. */
function freeSlots(count: number): number[] {
  return new Array<number>(count).fill(0);
}

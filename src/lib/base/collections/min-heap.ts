/** A binary min-heap of numbers. Insertion and removal of the minimum take logarithmic time. */
export class MinHeap {
  #numbers: number[] = [];

  /** `undefined` if the heap is empty. */
  get least(): number | undefined {
    return this.#numbers[0];
  }

  add(number: number): void {
    let at = this.#numbers.length;
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      if (this.#at(parent) <= number) break;
      this.#numbers[at] = this.#at(parent);
      at = parent;
    }
    this.#numbers[at] = number;
  }

  removeLeast(): void {
    const last = this.#numbers.pop();
    if (last === undefined || this.#numbers.length === 0) return;
    let at = 0;
    for (;;) {
      const left = 2 * at + 1;
      const child = this.#at(left + 1) < this.#at(left) ? left + 1 : left;
      if (this.#at(child) >= last) break;
      this.#numbers[at] = this.#at(child);
      at = child;
    }
    this.#numbers[at] = last;
  }

  clear(): void {
    this.#numbers = [];
  }

  #at(index: number): number {
    return this.#numbers[index] ?? Number.POSITIVE_INFINITY;
  }
}

export interface ScriptedEvent {
  readonly at: number;
  readonly order: number;
  run: (() => void) | undefined;
}

/** A heap of events, in the order of their time, then of their creation. */
export class Agenda {
  readonly #heap: ScriptedEvent[] = [];

  peek(): ScriptedEvent | undefined {
    return this.#heap[0];
  }

  push(event: ScriptedEvent): void {
    let at = this.#heap.push(event) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!this.#swapIfBefore(at, parent)) return;
      at = parent;
    }
  }

  pop(): void {
    const last = this.#heap.pop();
    if (last === undefined || this.#heap.length === 0) return;
    this.#heap[0] = last;
    for (let at = 0; ;) {
      const left = 2 * at + 1;
      const child = this.#isBefore(left + 1, left) ? left + 1 : left;
      if (!this.#swapIfBefore(child, at)) return;
      at = child;
    }
  }

  #swapIfBefore(one: number, other: number): boolean {
    if (!this.#isBefore(one, other)) return false;
    const a = this.#heap[one];
    const b = this.#heap[other];
    if (a === undefined || b === undefined) return false;
    this.#heap[one] = b;
    this.#heap[other] = a;
    return true;
  }

  #isBefore(one: number, other: number): boolean {
    const a = this.#heap[one];
    const b = this.#heap[other];
    return (
      a !== undefined && b !== undefined && (a.at < b.at || (a.at === b.at && a.order < b.order))
    );
  }
}

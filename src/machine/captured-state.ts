/** The state of a machine while its snapshot is written. */

import { encodeState } from "./snapshot.ts";
import { cloneState, type MachineState } from "./state.ts";

/** A copy that shares its rows with the live state, and so keeps every replaced row in the heap. */
export class CapturedState {
  #remaining: IterableIterator<Uint8Array>;
  #writtenBytes = 0;
  #isInHeap = true;

  constructor(state: MachineState) {
    this.#remaining = encodeState(cloneState(state));
  }

  *chunks(): Generator<Uint8Array> {
    for (let next = this.#remaining.next(); !next.done; next = this.#remaining.next()) {
      yield next.value;
    }
  }

  /**
   * Counts a write. After too many, it encodes all remaining chunks, which frees the replaced rows.
   */
  onWritten(bytes: number, isTooMuch: (bytes: number) => boolean): void {
    this.#writtenBytes += bytes;
    if (!this.#isInHeap || !isTooMuch(this.#writtenBytes)) return;
    this.#remaining = [...this.#remaining].values();
    this.#isInHeap = false;
  }
}

/** The state of a machine while its snapshot is written. */
import { cloneState, encodeState, type MachineState } from "./state.ts";

/** It shares its rows with the live state, so it keeps every row that is replaced in the heap. */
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

  /** Encodes the rest in one step, which frees those rows, if the writes so far require that. */
  onWritten(bytes: number, isTooMuch: (bytes: number) => boolean): void {
    this.#writtenBytes += bytes;
    if (!this.#isInHeap || !isTooMuch(this.#writtenBytes)) return;
    this.#remaining = [...this.#remaining].values();
    this.#isInHeap = false;
  }
}

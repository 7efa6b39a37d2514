/**
 * The ordered queue of a node's writes. Only one write is in flight at a time, and batches that
 * arrive in the meantime are merged into the following writes. The size of a write is limited
 * because it is encoded synchronously: after a disk stall, encoding the whole backlog would block
 * the event loop and delay heartbeats.
 */
import { InvariantViolation } from "../../lib/base/invariant.ts";
import { mark } from "../core/marks.ts";
import { mergeBatches, type PersistBatch } from "../core/model/image.ts";

export class WriteQueue {
  /** The maximum size of the records in one write, in bytes. A single batch may exceed it. */
  readonly #maxBytes: number;
  #inFlight: PersistBatch | undefined;
  #waiting: { readonly batch: PersistBatch; readonly bytes: number }[] = [];

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  add(batch: PersistBatch): void {
    this.#waiting.push({ batch, bytes: recordBytes(batch) });
  }

  /** @returns the next write; undefined if there is none, or one is in flight. */
  begin(): PersistBatch | undefined {
    if (this.#inFlight !== undefined || this.#waiting.length === 0) return undefined;
    let count = 0;
    let bytes = 0;
    for (const waiting of this.#waiting) {
      bytes += waiting.bytes;
      if (count > 0 && bytes > this.#maxBytes) break;
      count += 1;
    }
    if (count > 1) mark("persist-merged");
    if (count < this.#waiting.length) mark("persist-split");
    this.#inFlight = mergeBatches(this.#waiting.splice(0, count).map(({ batch }) => batch));
    return this.#inFlight;
  }

  /** Completes the write in flight. @returns its batch */
  end(): PersistBatch {
    const batch = this.#inFlight;
    if (batch === undefined) throw new InvariantViolation("a finished write was in flight");
    this.#inFlight = undefined;
    return batch;
  }
}

function recordBytes({ ops }: PersistBatch): number {
  let bytes = 0;
  for (const op of ops) {
    if (op.type === "append") for (const { record } of op.entries) bytes += record.length;
  }
  return bytes;
}

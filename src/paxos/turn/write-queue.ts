/**
 * What a node has to write, in order. One write is in flight at a time; what comes in the meantime
 * is merged into the next ones. A write that has everything would be encoded in one go, and after a
 * stall of the disk that would hold up the event loop, and with it the heartbeats.
 */
import { InvariantViolation } from "../../base/invariant.ts";
import { mark } from "../../base/marks.ts";
import { mergeBatches, type PersistBatch } from "../core/model/image.ts";

export class WriteQueue {
  /** Bytes of the records in one write; a single batch may have more. */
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

  /** The write in flight has ended. @returns it */
  end(): PersistBatch {
    const batch = this.#inFlight;
    if (batch === undefined) throw new InvariantViolation("a finished write was in flight");
    this.#inFlight = undefined;
    return batch;
  }
}

function recordBytes({ ops }: PersistBatch): number {
  let bytes = 0;
  for (const op of ops)
    if (op.type === "append") for (const { record } of op.entries) bytes += record.length;
  return bytes;
}

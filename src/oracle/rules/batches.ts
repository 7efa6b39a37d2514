/**
 * Limits the number of requests in one command, and therefore in one `ClaimSeq` call. A command is
 * one log entry, and if the log refuses an oversized entry, every request in it fails.
 */
import type { SequenceGroup } from "./blocks.ts";

/**
 * `units` is the total length of all keys and claims in UTF-16 units, each at most 3 bytes. A claim
 * counts once for each of its keys, because a store writes it that often.
 */
export const BATCH_MAX = { requests: 1_024, blocks: 8_192, units: 262_144 } as const;

export interface BatchedRequest {
  readonly blocks: SequenceGroup;
  /** The request's claim, if it has one. */
  readonly name?: string | undefined;
}

/**
 * Splits `items` into as few batches as the limits allow, preserving their order. The requests of
 * an item stay together, so an item that exceeds the limits forms a separate batch.
 * @param areApart Returns whether two items must not share a batch.
 */
export function splitIntoBatches<T>(
  items: readonly T[],
  requestsOf: (item: T) => readonly BatchedRequest[],
  areApart: (a: T, b: T) => boolean = () => false,
): readonly (readonly [T, ...T[]])[] {
  const batches: [T, ...T[]][] = [];
  let size = { requests: 0, blocks: 0, units: 0 };
  for (const item of items) {
    const own = measure(requestsOf(item));
    size.requests += own.requests;
    size.blocks += own.blocks;
    size.units += own.units;
    const fits =
      size.requests <= BATCH_MAX.requests &&
      size.blocks <= BATCH_MAX.blocks &&
      size.units <= BATCH_MAX.units;
    const batch = batches.at(-1);
    if (batch !== undefined && fits && !areApart(batch[0], item)) {
      batch.push(item);
    } else {
      batches.push([item]);
      size = own;
    }
  }
  return batches;
}

function measure(requests: readonly BatchedRequest[]): {
  requests: number;
  blocks: number;
  units: number;
} {
  const size = { requests: requests.length, blocks: 0, units: 0 };
  for (const { blocks, name = "" } of requests) {
    size.blocks += blocks.length;
    for (const { key } of blocks) size.units += key.length + name.length;
  }
  return size;
}

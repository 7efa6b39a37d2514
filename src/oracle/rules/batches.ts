/**
 * How many requests one command, and so one `ClaimSeq` call, may carry. A command is one entry of a
 * log, and a log refuses an entry that is too large, with every request in it.
 */
import type { SequenceGroup } from "./blocks.ts";

/** `units`: the length of all keys and claims in UTF-16 units, of at most 3 bytes each. */
export const BATCH_MAX = { requests: 1_024, blocks: 8_192, units: 262_144 } as const;

export interface BatchedRequest {
  readonly blocks: SequenceGroup;
  /** Its claim, if it has one. */
  readonly name?: string | undefined;
}

/**
 * Divides `items` into as few batches as the limits allow, in order. The requests of an item stay
 * together, so an item that exceeds the limits is a batch by itself.
 * @param areApart whether two items cannot share a batch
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
    if (batch !== undefined && fits && !areApart(batch[0], item)) batch.push(item);
    else {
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
    size.units += name.length;
    for (const { key } of blocks) size.units += key.length;
  }
  return size;
}

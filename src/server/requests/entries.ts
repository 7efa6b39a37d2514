/**
 * How many requests one command may carry. It is one entry of a log, and a log refuses an entry
 * that is too large, with every request in it.
 */
const ENTRY_REQUESTS = 1_024;
const ENTRY_BLOCKS = 8_192;
/** Total length of its texts in UTF-16 units, of at most 3 bytes each. */
const ENTRY_UNITS = 262_144;

/** What a caller's part takes of an entry. */
export interface EntrySize {
  readonly requests: number;
  readonly blocks: number;
  readonly units: number;
}

/**
 * Divides what waits into as few entries as the bounds allow, in order. A part that is larger than
 * an entry has one of its own. `isApart`: whether two parts cannot share one.
 */
export function inEntries<T>(
  waiting: readonly T[],
  sizeOf: (part: T) => EntrySize,
  isApart: (a: T, b: T) => boolean,
): readonly (readonly T[])[] {
  const entries: T[][] = [];
  let entry: T[] = [];
  let [requests, blocks, units] = [0, 0, 0];
  for (const next of waiting) {
    const size = sizeOf(next);
    requests += size.requests;
    blocks += size.blocks;
    units += size.units;
    const [first] = entry;
    const fits = requests <= ENTRY_REQUESTS && blocks <= ENTRY_BLOCKS && units <= ENTRY_UNITS;
    if (first !== undefined && (!fits || isApart(first, next))) {
      entries.push(entry);
      entry = [];
      ({ requests, blocks, units } = size);
    }
    entry.push(next);
  }
  if (entry.length > 0) entries.push(entry);
  return entries;
}

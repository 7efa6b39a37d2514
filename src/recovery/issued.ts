/** The numbers and timestamps that a source shows to have been issued. */
import type { SequenceState } from "../oracle/rules/state.ts";

export interface Issued {
  readonly sequences: ReadonlyMap<string, SequenceState>;
  /** The physical time of the newest timestamp, in ms. */
  readonly highWater: number;
  /** Why files that may have later numbers could not be read. */
  readonly damage: readonly string[];
}

/** Returns the highest state of each sequence that has issued a number in any source. */
export function combineIssued(sources: readonly Issued[]): Issued {
  const sequences = new Map<string, SequenceState>();
  for (const [key, state] of sources.flatMap((source) => [...source.sequences])) {
    if (state.next === state.first) continue;
    let { first, next } = sequences.get(key) ?? state;
    if (state.first < first) first = state.first;
    if (state.next > next) next = state.next;
    sequences.set(key, { first, next });
  }
  return {
    sequences,
    highWater: Math.max(0, ...sources.map(({ highWater }) => highWater)),
    damage: sources.flatMap(({ damage }) => damage),
  };
}

/** Returns the warnings for the files that could not be read. */
export function describeDamage({ damage }: Issued): readonly string[] {
  return damage.map((reason) => `later numbers may be missing from this report: ${reason}`);
}

/** The numbers and timestamps that a source shows to have been issued. */
import type { SequenceState } from "../oracle/rules/state.ts";

type Sequences = ReadonlyMap<string, SequenceState>;

export interface Issued {
  readonly sequences: Sequences;
  /** The sequences that have only been created. Their first values continue an older series. */
  readonly unused?: Sequences | undefined;
  /** The part of `sequences` that is known to come from `getSeq` or a hand-written machine. */
  readonly byOracle?: Sequences | undefined;
  /** The part of `sequences` that is known to come from the commands of defined machines. */
  readonly byCommands?: Sequences | undefined;
  /** The physical time of the newest timestamp, in ms. */
  readonly highWater: number;
  /** Why files that may have later numbers could not be read. */
  readonly damage: readonly string[];
}

/**
 * Returns the highest state of each sequence that has issued a number in any source. For the other
 * sequences, the first source counts, because a first value can be corrected: list the newest first.
 */
export function combineIssued(sources: readonly Issued[]): Issued {
  const sequences = combineSequences(sources.map((source) => source.sequences));
  const unused = new Map<string, SequenceState>();
  for (const known of sources.flatMap((source) => [source.sequences, source.unused ?? []])) {
    for (const [key, state] of known) {
      if (!sequences.has(key) && !unused.has(key)) unused.set(key, state);
    }
  }
  return {
    sequences,
    unused,
    byOracle: combineSequences(sources.map(({ byOracle }) => byOracle)),
    byCommands: combineSequences(sources.map(({ byCommands }) => byCommands)),
    highWater: Math.max(0, ...sources.map(({ highWater }) => highWater)),
    damage: sources.flatMap(({ damage }) => damage),
  };
}

function combineSequences(sources: readonly (Sequences | undefined)[]): Sequences {
  const sequences = new Map<string, SequenceState>();
  for (const [key, state] of sources.flatMap((source) => [...(source ?? [])])) {
    if (state.next === state.first) continue;
    let { first, next } = sequences.get(key) ?? state;
    if (state.first < first) first = state.first;
    if (state.next > next) next = state.next;
    sequences.set(key, { first, next });
  }
  return sequences;
}

export function hasIssued(sequence: SequenceState | undefined): sequence is SequenceState {
  return sequence !== undefined && sequence.next > sequence.first;
}

/** Returns the warnings for the files that could not be read. */
export function describeDamage({ damage }: Issued): readonly string[] {
  return damage.map((reason) => `later numbers may be missing from this report: ${reason}`);
}

/** Reads the oracle's state from the last surviving disk of a cluster. */
import { LEADERSHIPS_MAX } from "../../lib/base/epoch.ts";
import type { OracleTables, SequenceState } from "../../oracle/rules/state.ts";
import type { StoppedLog } from "../../paxos/storage/log-storage.ts";
import type { Reporter } from "../reporter.ts";
import { type ReplayMachines, readStoppedState, type StoppedState } from "../state/stopped-node.ts";

type Sequences = ReadonlyMap<string, SequenceState>;

export interface Survivor extends StoppedState {
  /** See `OutdatedState.uncertain`. */
  readonly uncertain: ReadonlySet<string>;
  /** The sequences in `tables`, plus the uncertain sequences. */
  readonly sequences: Sequences;
  /** The sequences before the last recovery, unless a snapshot has been taken since. */
  readonly beforeRecovery: Sequences | undefined;
}

/** Reads all entries, including undecided ones, whose results clients may have received. */
export async function readSurvivor(
  log: StoppedLog,
  reporter?: Reporter,
  instances?: ReplayMachines,
): Promise<Survivor> {
  const uncertain = new Set<string>();
  const sequencesOf = (tables: OracleTables): Sequences => {
    const sequences = new Map(tables.sequences());
    for (const key of uncertain) {
      if (!sequences.has(key)) sequences.set(key, { first: 0n, next: 0n });
    }
    return sequences;
  };
  let beforeRecovery: Sequences | undefined;
  const state = await readStoppedState(log, {
    withUndecided: true,
    reporter,
    instances,
    uncertain,
    beforeEntry: ({ kind, origin }, previous, tables) => {
      // Only a recovery starts a ballot with a configuration entry and skips that many rounds.
      if (kind === "config" && origin.round - previous.round >= LEADERSHIPS_MAX) {
        beforeRecovery = sequencesOf(tables);
      }
    },
  });
  return { ...state, uncertain, sequences: sequencesOf(state.tables), beforeRecovery };
}

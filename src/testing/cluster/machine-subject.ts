import type { Prng } from "../../lib/base/prng.ts";
import type { AppliedAt, StateMachine } from "../../log.ts";

/** The state machine that `simulateMachine` replicates: the user's, alone or in an envelope. */
export interface Subject<M extends StateMachine> {
  /** Applies every entry once and never restores a snapshot. */
  readonly reference: M;
  readonly state: ((machine: M) => string) | undefined;
  create(): M;
  createEntry(random: Prng): Uint8Array;
  /** Shows the user's command in an entry. */
  formatEntry(entry: Uint8Array): string;
  /** Shows the user's part of an entry's result. */
  formatResult(result: Uint8Array): string;
  /** Applies the next entry to the reference, and returns its result. */
  advance(entry: Uint8Array, at: AppliedAt): Uint8Array;
  /** Checks a node's machine, after both it and the reference have applied an entry. */
  check(machine: M, entry: Uint8Array, at: AppliedAt): void;
  /** Checks a node's machine after it has installed a snapshot. */
  checkRestored?(machine: M): void;
  /** Runs the last checks, after the cluster has converged. */
  finish?(): void;
}

/**
 * A replacement in the sources of a text that stands there exactly once. There is no switch for it
 * in `src`.
 */
export interface Edit {
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** A deliberate bug. If two rules guard against it, it has an edit for each of them. */
export interface Mutant {
  readonly name: string;
  readonly edits: readonly [Edit, ...Edit[]];
  /**
   * The simulation whose seeds must find it, unless `tests` is given.
   * @defaultValue "cluster": the log alone
   */
  readonly simulation?: "cluster" | "stack" | undefined;
  /** Test files that must find it. Without any, simulated clusters or the scenarios must. */
  readonly tests?: readonly [string, ...string[]] | undefined;
  /** Failures of `npm run failpoints` that must find it as well, on real nodes. */
  readonly failures?: string | undefined;
  /** The correct code stops a node through an assertion, so it is wrong too without assertions. */
  readonly needsAssertions?: boolean | undefined;
}

/**
 * Silences the assertions in `src`; they still cost the same. A checker or a test must find each
 * mutant without them, too.
 */
export const ASSERTION = {
  find: "throw new InvariantViolation(",
  replace: "void new InvariantViolation(",
};

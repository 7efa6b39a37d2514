export interface Verdict {
  readonly isKilled: boolean;
  readonly detail: string;
}

/** A mutant that uses a name which no longer exists fails without showing its bug. */
export const STALE_MUTANT = /\w is not (defined|a function|a constructor)/;

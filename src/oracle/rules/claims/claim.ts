/** Claims, sessions and their settings, and the changes that store them. */
import type { SessionAnswer } from "./session-answers.ts";

/** On record, because every replica must decide the same. */
export interface ClaimSettings {
  /** New claims are refused while there are so many. */
  readonly maxClaims: number;
  /** For how long a claim is kept, ms by the clock on record; 0: for ever. */
  readonly retentionMs: number;
  readonly maxSessions: number;
}

/** The block of one sequence that was taken with a claim. */
export interface Claim {
  readonly first: bigint;
  readonly count: number;
  /** The clock on record at that time. */
  readonly atMs: number;
  /** A time at which the claim had not been used yet, as its caller said; ms since 1970. */
  readonly sinceMs?: number | undefined;
}

export interface Session {
  /** Requests with serials up to this one were answered, and their callers know it. */
  readonly done: number;
  /** The clock on record at its last request. */
  readonly usedAtMs: number;
}

/** In absolute values, like every `OracleChange`. */
export type ClaimChange =
  | {
      readonly type: "claim-settings";
      readonly settings: ClaimSettings;
      /** A claim without a date was first used at this time at the latest, ms since 1970. */
      readonly undatedUntilMs: number;
    }
  | { readonly type: "claim"; readonly key: string; readonly name: string; readonly claim: Claim }
  | { readonly type: "claim-dropped"; readonly key: string; readonly name: string }
  /** Claims that were first used at this time or before may have been dropped. */
  | { readonly type: "claims-forgotten"; readonly throughMs: number }
  | { readonly type: "session"; readonly id: number; readonly session: Session }
  | SessionAnswer
  | { readonly type: "session-dropped"; readonly id: number }
  /** Ids through this one were given to sessions. */
  | { readonly type: "sessions-opened"; readonly through: number };

export type ClaimRecorded = Extract<ClaimChange, { readonly type: "claim" }>;

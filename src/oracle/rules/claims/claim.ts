/** Claims, sessions and their settings, and the changes that store them. */
import type { SessionAnswer } from "./session-answers.ts";

/**
 * The settings are part of the stored state, because every replica must make the same decisions.
 */
export interface ClaimSettings {
  /** The maximum number of stored claims. At this limit, new claims are refused. */
  readonly maxClaims: number;
  /** How long a claim is retained, in ms on the stored clock. 0 retains claims forever. */
  readonly retentionMs: number;
  readonly maxSessions: number;
}

/** The block that was allocated to a claim in one sequence. */
export interface Claim {
  readonly first: bigint;
  readonly count: number;
  /** The value of the stored clock when the block was allocated. */
  readonly atMs: number;
  /**
   * The caller's `since`: a time before the claim was first used, in ms since 1970. The rules call
   * it the claim's date.
   */
  readonly sinceMs?: number | undefined;
}

export interface Session {
  /** The client has acknowledged the responses to all requests up to and including this serial. */
  readonly done: number;
  /** The value of the stored clock at the session's last request. */
  readonly usedAtMs: number;
}

/** A change to the claim state. Like every `OracleChange`, it contains absolute values. */
export type ClaimChange =
  | {
      readonly type: "claim-settings";
      readonly settings: ClaimSettings;
      /**
       * The latest time at which a claim without `since` can have been first used (Unix ms).
       */
      readonly undatedUntilMs: number;
    }
  | { readonly type: "claim"; readonly key: string; readonly name: string; readonly claim: Claim }
  | { readonly type: "claim-dropped"; readonly key: string; readonly name: string }
  /** Claims that were first used at or before this time may have been dropped. */
  | { readonly type: "claims-forgotten"; readonly throughMs: number }
  | { readonly type: "session"; readonly id: number; readonly session: Session }
  | SessionAnswer
  | { readonly type: "session-dropped"; readonly id: number }
  /** Session IDs up to and including this one have been assigned. */
  | { readonly type: "sessions-opened"; readonly through: number };

export type ClaimRecorded = Extract<ClaimChange, { readonly type: "claim" }>;

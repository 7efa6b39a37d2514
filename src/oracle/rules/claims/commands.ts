/** The commands about claims and sessions, their outcomes, and the reasons for refusals. */
import type { Epoch } from "../../../base/epoch.ts";
import type { SequenceGroup } from "../blocks.ts";
import type { Refusal } from "../refusal.ts";
import type { ClaimSettings } from "./claim.ts";

/** All have format 3: see `formatOf`. */
export type ClaimCommand =
  | ClaimSettingsCommand
  | ClaimBlocksCommand
  | OpenSessionCommand
  | CloseSessionCommand
  | TidyCommand;

/** Begins to keep claims and sessions, or changes how. */
export interface ClaimSettingsCommand {
  readonly type: "claim-settings";
  readonly epoch: Epoch;
  readonly now: number;
  readonly settings: ClaimSettings;
}

/**
 * The requests of several callers in one entry. Without an epoch it is valid under any leader; then
 * it has no clock either, and the one on record counts.
 */
export interface ClaimBlocksCommand {
  readonly type: "claim-blocks";
  readonly epoch?: Epoch | undefined;
  readonly now?: number | undefined;
  readonly requests: readonly ClaimRequest[];
}

/** The blocks of one caller, granted all or none, and once, however often it is asked. */
export type ClaimRequest =
  | {
      readonly type: "claim";
      readonly blocks: SequenceGroup;
      readonly name: string;
      /** A time at which nobody had asked with it yet, ms since 1970. */
      readonly sinceMs?: number | undefined;
    }
  | {
      readonly type: "session";
      readonly blocks: SequenceGroup;
      readonly id: number;
      /** Each request of a session has its own; copies of it have the same. */
      readonly serial: number;
      /** All requests through this one were answered: their answers can be forgotten. */
      readonly done: number;
    };

export interface OpenSessionCommand {
  readonly type: "session-open";
  readonly epoch: Epoch;
  readonly now: number;
}

export interface CloseSessionCommand {
  readonly type: "session-close";
  readonly epoch: Epoch;
  readonly id: number;
}

/**
 * Drops the claims and sessions named here that are old enough. The leader finds them: replicas do
 * not have them in the same order.
 */
export interface TidyCommand {
  readonly type: "claims-tidy";
  readonly epoch: Epoch;
  readonly now: number;
  readonly claims: readonly { readonly key: string; readonly name: string }[];
  readonly sessions: readonly number[];
}

export type ClaimOutcome =
  | { readonly type: "claim-settings"; readonly settings: ClaimSettings }
  /** One answer for each request, in order. */
  | { readonly type: "claimed"; readonly answers: readonly ClaimAnswer[] }
  | { readonly type: "session-opened"; readonly id: number }
  | { readonly type: "session-closed" }
  | { readonly type: "tidied"; readonly claims: number; readonly sessions: number }
  | { readonly type: "claims-refused"; readonly refusal: ClaimRefusal };

export type ClaimAnswer =
  | {
      readonly type: "granted";
      /** The first value of each block, in the order of the request. */
      readonly starts: readonly bigint[];
      /** Whether they were granted to an earlier request with the same claim or serial. */
      readonly isRepeated: boolean;
    }
  | { readonly type: "refused"; readonly refusal: Refusal }
  | { readonly type: "claim-refused"; readonly refusal: ClaimRefusal };

export type ClaimRefusal =
  /** Claims are not kept yet. */
  | { readonly reason: "claims-off" }
  | { readonly reason: "invalid-claim"; readonly max: number }
  /** The claim has this block of the sequence, and was asked for another count or other keys. */
  | {
      readonly reason: "claim-differs";
      readonly key: string;
      readonly first: bigint;
      readonly count: number;
    }
  /** Claims of that time may have been forgotten, so this one may have had numbers. */
  | { readonly reason: "claim-too-old"; readonly forgottenMs: number }
  /** Claims are forgotten after a while, so each has to say its date. */
  | { readonly reason: "claim-undated" }
  | { readonly reason: "claim-from-future"; readonly sinceMs: number; readonly latestMs: number }
  | { readonly reason: "claim-limit"; readonly limit: number }
  | { readonly reason: "unknown-session"; readonly id: number }
  /** The caller has said that it has the answer. */
  | { readonly reason: "serial-done"; readonly serial: number; readonly done: number }
  | { readonly reason: "answer-limit"; readonly limit: number }
  | { readonly reason: "session-limit"; readonly limit: number };

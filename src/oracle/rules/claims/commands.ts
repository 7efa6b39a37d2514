/** The commands for claims and sessions, their outcomes, and the reasons for refusals. */
import type { Epoch } from "../../../lib/base/epoch.ts";
import type { SequenceGroup } from "../blocks.ts";
import type { Refusal } from "../refusal.ts";
import type { ClaimSettings } from "./claim.ts";

/** All of these commands use format 3. See `formatOf`. */
export type ClaimCommand =
  | ClaimSettingsCommand
  | ClaimBlocksCommand
  | OpenSessionCommand
  | CloseSessionCommand
  | TidyCommand;

/** Enables claims and sessions, or changes their settings. */
export interface ClaimSettingsCommand {
  readonly type: "claim-settings";
  readonly epoch: Epoch;
  readonly now: number;
  readonly settings: ClaimSettings;
}

/**
 * The requests of several callers in one entry. A command without an epoch is valid under any
 * leader. Such a command has no `now` either, so the stored clock is used.
 */
export interface ClaimBlocksCommand {
  readonly type: "claim-blocks";
  readonly epoch?: Epoch | undefined;
  readonly now?: number | undefined;
  readonly requests: readonly ClaimRequest[];
}

/** One caller's blocks. They are granted atomically and only once, however often it retries. */
export type ClaimRequest =
  | {
      readonly type: "claim";
      readonly blocks: SequenceGroup;
      readonly name: string;
      /** A time before the claim was first used, in ms since 1970. */
      readonly sinceMs?: number | undefined;
    }
  | {
      readonly type: "session";
      readonly blocks: SequenceGroup;
      readonly id: number;
      /** Identifies the request within its session. Retries use the same serial. */
      readonly serial: number;
      /**
       * Acknowledges all responses up to and including this serial, so that they can be dropped.
       */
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
 * Drops the listed claims and sessions if they are old enough. The leader selects the candidates,
 * because replicas do not store them in the same order.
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
      /** Whether the blocks were granted to an earlier request with the same claim or serial. */
      readonly isRepeated: boolean;
    }
  | { readonly type: "refused"; readonly refusal: Refusal }
  | { readonly type: "claim-refused"; readonly refusal: ClaimRefusal };

export type ClaimRefusal =
  /** Claims are not enabled yet. */
  | { readonly reason: "claims-off" }
  | { readonly reason: "invalid-claim"; readonly max: number }
  /** The claim already has this block, and the request has a different count or different keys. */
  | {
      readonly reason: "claim-differs";
      readonly key: string;
      readonly first: bigint;
      readonly count: number;
    }
  /** Claims from that time may have been dropped, so this claim may already have had a block. */
  | { readonly reason: "claim-too-old"; readonly forgottenMs: number }
  /** Claims expire, so every request must include `since`. */
  | { readonly reason: "claim-undated" }
  | { readonly reason: "claim-from-future"; readonly sinceMs: number; readonly latestMs: number }
  | { readonly reason: "claim-limit"; readonly limit: number }
  | { readonly reason: "unknown-session"; readonly id: number }
  /** The client has already acknowledged the response to this request. */
  | { readonly reason: "serial-done"; readonly serial: number; readonly done: number }
  | { readonly reason: "answer-limit"; readonly limit: number }
  | { readonly reason: "session-limit"; readonly limit: number };

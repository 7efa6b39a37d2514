/** The results of the leader's writes to the log of one machine. */
import type { QueuedOffer } from "./offer-queue.ts";

export type AppendResult =
  | { readonly status: "applied" }
  /** The round is in the log, but what it read had changed, so it has no effect. */
  | { readonly status: "void" }
  /** The round was not appended, or its outcome is unknown. */
  | { readonly status: "lost" };

export type CallsResult =
  | AppendResult
  /** The round was applied, but ended early. Only the offers in `finished` have no calls left. */
  | { readonly status: "partial"; readonly finished: readonly QueuedOffer[] }
  /** The round is in flight, and has all remaining calls of the offers in `finished`. */
  | {
      readonly status: "appended";
      readonly finished: readonly QueuedOffer[];
      readonly outcome: Promise<AppendResult>;
    }
  /**
   * No call could run: each had expired, was a duplicate, or must wait for an earlier call or an
   * index.
   */
  | { readonly status: "unchanged" };

export type ActivationResult =
  | AppendResult
  /** The migration failed, and nothing was appended. */
  | { readonly status: "failed"; readonly reason: string }
  /** Rounds were in flight, and have now been applied, so the activation must be planned again. */
  | { readonly status: "outdated" };

export type CatalogResult = AppendResult | { readonly status: "unchanged" };

import type { OracleLimits } from "../../oracle/rules/limits.ts";

/** The name of each limit in messages: its `tsoracle serve` flag, if any, and its server option. */
export const LIMIT_OPTIONS: Readonly<Record<keyof OracleLimits, string>> = {
  maxKeys: "--max-seq-keys (limits.maxKeys)",
  maxKeyBytes: "limits.maxKeyBytes",
  maxCount: "--max-seq-count (limits.maxCount)",
  maxBatchKeys: "--max-seq-batch-keys (limits.maxBatchKeys)",
  maxLeases: "--max-leases (limits.maxLeases)",
  maxHolderBytes: "limits.maxHolderBytes",
};

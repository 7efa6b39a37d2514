import type { OracleLimits } from "../../oracle/rules/limits.ts";

/** Where people set each limit: the flag of `tsoracle serve`, if any, and the server's option. */
export const LIMIT_OPTIONS: Readonly<Record<keyof OracleLimits, string>> = {
  maxKeys: "--max-seq-keys (limits.maxKeys)",
  maxKeyBytes: "limits.maxKeyBytes",
  maxCount: "--max-seq-count (limits.maxCount)",
  maxBatchKeys: "--max-seq-batch-keys (limits.maxBatchKeys)",
  maxLeases: "--max-leases (limits.maxLeases)",
  maxHolderBytes: "limits.maxHolderBytes",
};

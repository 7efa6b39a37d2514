/** The inputs of the rules in this folder. `ServerReadings` has and describes the same fields. */
import type { Epoch } from "../../lib/base/epoch.ts";
import type { DiskReadings } from "../../lib/base/measures.ts";
import type { CertificateExpiry } from "../../lib/net/expiry.ts";
import type { LogStatus } from "../../log-status.ts";
import type { StoreStatus } from "../../oracle/store-status.ts";

export interface ReadinessFacts {
  readonly serving: boolean;
  readonly role: "leader" | "follower" | "unknown";
  readonly epoch: Epoch | undefined;
  readonly leaderEndpoint: string | undefined;
  readonly oldestCommitMs: number;
  readonly disk: DiskReadings | undefined;
  readonly log: LogStatus | undefined;
  readonly storeError?: string | undefined;
}

export interface NodeFacts extends ReadinessFacts {
  readonly lead?: { readonly leadMs: number; readonly explainedMs: number } | undefined;
  readonly sequences: number;
  readonly maxSequences: number | undefined;
  readonly claims?: { readonly claims: number; readonly maxClaims: number } | undefined;
  readonly store?: Pick<StoreStatus, "warnings"> | undefined;
  readonly lastFault: string | undefined;
  readonly waitingLimits: string | undefined;
  readonly waitingReuse?: string | undefined;
  readonly certificates?: readonly CertificateExpiry[] | undefined;
}

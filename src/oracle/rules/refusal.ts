/** The reasons why the oracle refuses a command. */
import type { OracleLimits } from "./limits.ts";

/**
 * The reason why a command was refused. Refusals are ordinary outcomes, and are the same on every
 * replica. A refused command may advance the stored clock, but changes nothing else.
 */
export type Refusal =
  | { readonly reason: "malformed"; readonly detail: string }
  /** No leader has taken over yet, so the limits are unknown. */
  | { readonly reason: "no-limits" }
  | {
      readonly reason: "limits-differ";
      readonly name: keyof OracleLimits;
      readonly kept: number;
      readonly asked: number;
    }
  | {
      readonly reason: "clock-too-far";
      readonly now: number;
      /** The high water, or the stored clock if that is later. */
      readonly highWater: number;
      readonly maxClockJumpMs: number;
    }
  | { readonly reason: "out-of-range"; readonly value: number }
  | { readonly reason: "invalid-key" }
  | { readonly reason: "invalid-count"; readonly count: number; readonly max: number }
  | { readonly reason: "empty-group" }
  | { readonly reason: "too-many-keys"; readonly count: number; readonly max: number }
  | { readonly reason: "duplicate-key"; readonly key: string }
  | { readonly reason: "key-limit"; readonly limit: number }
  | { readonly reason: "sequence-overflow"; readonly key: string; readonly next: bigint }
  | {
      readonly reason: "already-granted";
      readonly key: string;
      readonly first: bigint;
      readonly next: bigint;
    }
  | { readonly reason: "invalid-holder"; readonly length: number; readonly max: number }
  | { readonly reason: "lease-limit"; readonly limit: number }
  | { readonly reason: "stale-holder-epoch"; readonly asked: bigint; readonly active: bigint }
  | { readonly reason: "unknown-lease"; readonly id: number }
  | { readonly reason: "lease-expired"; readonly id: number; readonly expiresAtMs: number }
  | { readonly reason: "lease-superseded"; readonly id: number; readonly by: bigint };

/** Returns the refusal for a physical ms above 46 bits. A value too large to encode is capped. */
export function outOfRange(value: number): Refusal {
  return { reason: "out-of-range", value: Math.min(value, Number.MAX_SAFE_INTEGER) };
}

/** Formats a refusal as its reason, followed by its details in parentheses. */
export function formatRefusal({ reason, ...details }: { readonly reason: string }): string {
  const shown = Object.entries(details).map(([name, value]) => `${name} ${value}`);
  return shown.length === 0 ? reason : `${reason} (${shown.join(", ")})`;
}

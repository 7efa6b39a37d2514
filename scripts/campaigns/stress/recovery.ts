/** Checks that service resumes soon after each fault, and that calls then stop failing. Pure. */
import type { FailedCall } from "../../../test/support/processes/client-history.ts";

/** A fault and the quiet period after it, in nanoseconds on the clock that times the calls. */
export interface FaultTimes {
  readonly name: string;
  readonly beganAt: bigint;
  readonly endedAt: bigint;
  /** The time at which the next fault began. */
  readonly quietUntil: bigint;
  /** Whether the unaffected nodes are enough to keep serving. */
  readonly leavesMajority: boolean;
}

export interface Recovery {
  /** The longest period without a response to any client, from the start of the fault. */
  readonly interruptedMs: number;
  /** The total time that the run's processes spent waiting for a CPU in that period. */
  readonly starvedMs: number;
  /**
   * The time from the end of the fault to the start of the last failed call before the next one.
   */
  readonly recoveredMs: number;
  readonly violations: readonly RecoveryViolation[];
}

export type RecoveryViolation =
  /** No client was served for too long, although a majority of the nodes was working. */
  | { readonly type: "interrupted"; readonly fault: string; readonly ms: number }
  /** Calls failed although they started after the cluster should have recovered. */
  | {
      readonly type: "not-recovered";
      readonly fault: string;
      readonly ms: number;
      readonly calls: number;
      readonly last: FailedCall | undefined;
    };

/** Service must resume within this time, and calls that start later must not fail. */
export const RECOVERY_MS = 5_000;
/** A call may time out before this, because a flush on a shared disk can exceed short deadlines. */
const LEAST_MS = 1_000;
/** A call that ended more than this long before its deadline did not fail by timing out. */
const EARLY_MS = 100;

export interface RecoveryHistory {
  readonly failed: readonly FailedCall[];
  /** The times at which calls returned a value, in ascending order. */
  readonly answeredAt: readonly bigint[];
  /**
   * Returns how many milliseconds the run's processes spent waiting for a CPU in the interval. That
   * time does not count against the cluster.
   */
  readonly waitedMs: (from: bigint, to: bigint) => number;
}

export function findRecoveryViolations(fault: FaultTimes, history: RecoveryHistory): Recovery {
  const { name, endedAt, quietUntil } = fault;
  const causedMs = (from: bigint, to: bigint): number =>
    msBetween(from, to) - history.waitedMs(from, to);
  const failed = history.failed.filter(({ invokedAt, respondedAt, deadlineMs }) => {
    if (invokedAt < endedAt || invokedAt >= quietUntil) return false;
    const isOver = respondedAt < quietUntil;
    const isEarly = isOver && msBetween(invokedAt, respondedAt) < deadlineMs - EARLY_MS;
    return isEarly || causedMs(invokedAt, isOver ? respondedAt : quietUntil) >= LEAST_MS;
  });
  const last = failed.reduce<FailedCall | undefined>(
    (latest, call) => (latest === undefined || call.invokedAt > latest.invokedAt ? call : latest),
    undefined,
  );
  const recoveredMs = last === undefined ? 0 : msBetween(endedAt, last.invokedAt);
  const gap = longestGap(fault, history.answeredAt);
  const interruptedMs = msBetween(gap.from, gap.to);
  const starvedMs = history.waitedMs(gap.from, gap.to);
  const violations: RecoveryViolation[] = [];
  if (fault.leavesMajority && interruptedMs - starvedMs > RECOVERY_MS) {
    violations.push({ type: "interrupted", fault: name, ms: interruptedMs });
  }
  if (last !== undefined && causedMs(endedAt, last.invokedAt) > RECOVERY_MS) {
    violations.push({
      type: "not-recovered",
      fault: name,
      ms: recoveredMs,
      calls: failed.length,
      last,
    });
  }
  return { interruptedMs, starvedMs, recoveredMs, violations };
}

interface Gap {
  readonly from: bigint;
  readonly to: bigint;
}

function longestGap({ beganAt, quietUntil }: FaultTimes, answeredAt: readonly bigint[]): Gap {
  let longest: Gap = { from: beganAt, to: beganAt };
  let from = beganAt;
  const within = answeredAt.filter((at) => at > beganAt && at < quietUntil);
  for (const to of [...within, quietUntil]) {
    if (to - from > longest.to - longest.from) longest = { from, to };
    from = to;
  }
  return longest;
}

function msBetween(from: bigint, to: bigint): number {
  return Number(to - from) / 1e6;
}

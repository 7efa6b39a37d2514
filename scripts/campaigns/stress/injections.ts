/**
 * Falsifies the client history so that no correct cluster could have produced it. There is one
 * change for each checker, which that checker must detect. Pure.
 */
import type { Seen } from "../../../test/support/processes/client-history.ts";
import type { FaultTimes, RecoveryHistory } from "./recovery.ts";

interface InjectionKind {
  /** The type of the violation that a checker must report. */
  readonly type: string;
  /** Changes the responses recorded by one client process. */
  readonly change?: (seen: Seen) => void;
  /** Returns the history to check instead. `quiet` is the fault with the longest quiet period. */
  readonly recovery?: (history: RecoveryHistory, quiet: FaultTimes) => RecoveryHistory;
}

const KINDS: Readonly<Record<string, InjectionKind>> = {
  timestamps: {
    type: "repeated",
    change: ({ timestamps }) => timestamps.push(one(timestamps)),
  },
  leaders: {
    type: "older-reign",
    change: ({ safePoints }) =>
      safePoints.push({ ...one(safePoints.slice(-1)), epoch: 0n, safePhysicalMs: 0n }),
  },
  "safe-points": {
    type: "below-safe-point",
    change: ({ safePoints }) => {
      const read = one(safePoints);
      safePoints.push({ ...read, safePhysicalMs: read.safePhysicalMs + 3_600_000n });
    },
  },
  "doubled-numbers": {
    type: "overlap",
    change: ({ sequences }) => sequences.push(one(answeredBySize(sequences))),
  },
  "lost-numbers": {
    type: "unexplained",
    change: ({ sequences }) => {
      // The largest allocation has too many values for an unanswered call to account for them.
      const largest = one(answeredBySize(sequences).slice(-1));
      sequences.splice(sequences.indexOf(largest), 1);
    },
  },
  leases: {
    type: "id-twice",
    change: ({ grants }) => grants.push({ ...one(grants), holder: "another one" }),
  },
  deadlines: {
    type: "late",
    change: ({ timestamps, overdue }) => {
      const { invokedAt } = one(timestamps);
      const respondedAt = invokedAt + 60_000_000_000n;
      overdue.push({ kind: "getTs", invokedAt, respondedAt, deadlineMs: 1_000 });
    },
  },
  interruptions: {
    type: "interrupted",
    recovery: (history, { endedAt, quietUntil }) => ({
      ...history,
      answeredAt: history.answeredAt.filter((at) => at < endedAt || at > quietUntil),
      waitedMs: () => 0,
    }),
  },
  recoveries: {
    type: "not-recovered",
    recovery: (history, { quietUntil }) => {
      const times = { invokedAt: quietUntil - 2_000_000n, respondedAt: quietUntil - 1_000_000n };
      const call = { kind: "getTs", outcome: "deadline", deadlineMs: 6_000, ...times } as const;
      return { ...history, failed: [...history.failed, call], waitedMs: () => 0 };
    },
  },
};

export const INJECTIONS: readonly string[] = Object.keys(KINDS);

/** @throws RangeError if the clients recorded too few responses for the change */
export function changeAnswers(names: readonly string[], seen: Seen): void {
  for (const name of names) KINDS[name]?.change?.(seen);
}

/** @returns the history to check */
export function changeRecovery(
  names: readonly string[],
  history: RecoveryHistory,
  faults: readonly FaultTimes[],
): RecoveryHistory {
  const quietNs = ({ endedAt, quietUntil }: FaultTimes): number => Number(quietUntil - endedAt);
  const survived = faults.filter(({ leavesMajority }) => leavesMajority);
  const longest = one(survived.toSorted((a, b) => quietNs(b) - quietNs(a)));
  return names.reduce(
    (changed, name) => KINDS[name]?.recovery?.(changed, longest) ?? changed,
    history,
  );
}

/** Whether a checker has detected the violation that was injected under this name. */
export function isFound(name: string, violations: readonly unknown[]): boolean {
  return violations.some(
    (violation) =>
      typeof violation === "object" &&
      violation !== null &&
      "type" in violation &&
      violation.type === KINDS[name]?.type,
  );
}

function one<T>(items: readonly T[]): T {
  const [first] = items;
  if (first === undefined) {
    throw new RangeError("clients were told too little to change it: let them call for longer");
  }
  return first;
}

/** Returns the answered calls, sorted by ascending size. */
function answeredBySize(sequences: Seen["sequences"]): Seen["sequences"] {
  const sizeOf = ({ blocks }: Seen["sequences"][number]): number =>
    blocks.reduce((sum, { count }) => sum + count, 0);
  return sequences
    .filter(({ answer }) => answer !== undefined)
    .sort((a, b) => sizeOf(a) - sizeOf(b));
}

/** How long the callers of a cluster went without an answer, and which of their calls failed. */
import type { FailedCall, Seen } from "../../../support/processes/client-history.ts";

/** In nanoseconds of the clock that all processes share. */
export interface Period {
  readonly from: bigint;
  readonly to: bigint;
}

/**
 * The times between two answers to any callers that overlap `period`, the longest first. The last
 * one ends after the period, so that one is noticed that had not ended.
 */
export function interruptions(seen: readonly Seen[], { from, to }: Period): readonly Period[] {
  const answers = seen.flatMap(answeredAt).sort((a, b) => Number(a - b));
  return answers
    .map((at, index): Period => ({ from: answers[index - 1] ?? at, to: at }))
    .filter((gap) => gap.to > from && gap.from < to)
    .sort((a, b) => durationMs(b) - durationMs(a));
}

export function durationMs({ from, to }: Period): number {
  return Number(to - from) / 1e6;
}

/** Failed calls that were in flight in none of these periods. */
export function failedOutside(
  seen: readonly Seen[],
  periods: readonly Period[],
): readonly FailedCall[] {
  return seen
    .flatMap(({ failed }) => failed)
    .filter(
      ({ invokedAt, respondedAt }) =>
        !periods.some(({ from, to }) => invokedAt <= to && respondedAt >= from),
    );
}

function answeredAt({ timestamps, sequences, grants }: Seen): readonly bigint[] {
  return [
    ...timestamps.map(({ respondedAt }) => respondedAt),
    ...sequences.flatMap(({ answer }) => (answer === undefined ? [] : [answer.respondedAt])),
    ...grants.map(({ respondedAt }) => respondedAt),
  ];
}

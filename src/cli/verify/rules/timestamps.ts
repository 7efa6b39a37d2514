/** Checks the guarantees of timestamps and of the leaders that grant them. */

import { counted, formatElapsed } from "../../../lib/platform/format.ts";
import {
  checkEpochOrder,
  checkTimestampOrder,
  type TimestampGrant,
} from "../../../testing/checkers/oracle.ts";
import type { Facts } from "./facts.ts";
import { type Call, type Finding, finding, formatDelay, type History } from "./history.ts";
import { withoutAnswers } from "./without-answers.ts";

/** Timestamps increase in real time across all connections, and none is granted twice. */
export function verifyOrder({ timestamps }: Facts, { calls }: History): Finding {
  if (timestamps.length < 2) return withoutAnswers("order", calls, ["getTs"]);
  const violations = checkTimestampOrder(timestamps).map(({ type, earlier, later: second }) =>
    type === "repeated"
      ? `granted twice: ${formatSpan(earlier)} by ${earlier.call.endpoint}, ${formatSpan(second)} by ${second.call.endpoint}`
      : `${second.call.endpoint} granted ${formatSpan(second)} for a request sent ${formatDelay(earlier, second)} ${earlier.call.endpoint} had granted ${formatSpan(earlier)}`,
  );
  const total = timestamps.reduce((sum, { count }) => sum + count, 0);
  const connections = new Set(timestamps.map(({ call }) => call.connection));
  const processes = new Set([...connections].map((each) => each.split(".")[0]));
  return finding(
    "order",
    violations,
    `${counted(total, "timestamp")} in ${counted(timestamps.length, "call")} rise in real time over ${counted(connections.size, "connection")} of ${counted(processes.size, "process", "processes")}, none twice`,
  );
}

function formatSpan({ first, count }: TimestampGrant): string {
  return count === 1 ? `${first}` : `${first} to ${first + BigInt(count) - 1n}`;
}

/** No leader answers after a later one has answered. */
export function verifyLeaders({ epochs }: Facts, { calls }: History): Finding {
  if (epochs.length < 2) return withoutAnswers("leaders", calls, ["getTs"]);
  const violations = checkEpochOrder(epochs).map(
    ({ earlier, later: second }) =>
      `${second.call.endpoint} answered in epoch ${second.epoch} to a request sent ${formatDelay(earlier, second)} ${earlier.call.endpoint} had answered in epoch ${earlier.epoch}`,
  );
  const changes = new Set(epochs.map(({ epoch }) => epoch)).size - 1;
  return finding(
    "leaders",
    violations,
    `${counted(epochs.length, "answer")}, none from a deposed leader; ${counted(changes, "change")} of leader during the run`,
  );
}

/** Timestamps are near this machine's clock. */
export function verifyClock(facts: Facts, { calls, clockLimitMs, isRust }: History): Finding {
  const { timestamps } = facts;
  if (timestamps.length === 0) return withoutAnswers("clock", calls, ["getTs"]);
  const farthestMs = timestamps
    .map(({ first, call }) => aheadMs(Number(first >> 18n), call))
    .reduce((far, each) => (Math.abs(each) > Math.abs(far) ? each : far));
  const direction = farthestMs > 0 ? "ahead of" : "behind";
  const evidence =
    farthestMs === 0
      ? "timestamps agreed with this machine's clock"
      : `timestamps were up to ${formatDuration(farthestMs)} ${direction} this machine's clock`;
  const isFar = (ms: number): boolean => Math.abs(ms) > clockLimitMs;
  const toFinding = (isWrong: boolean, text: string): Finding =>
    finding(
      "clock",
      isWrong ? [`${text}, and the limit is ${formatDuration(clockLimitMs)}`] : [],
      text,
    );
  if (!isRust || farthestMs < 0 || !isFar(farthestMs)) {
    return toFinding(isFar(farthestMs), evidence);
  }

  // In Rust tsoracle, leases can push timestamps arbitrarily far ahead after a restart, even if the
  // server's clock is correct.
  const serverMs = serverClock(facts);
  if (serverMs !== undefined) {
    return toFinding(
      isFar(serverMs),
      `${evidence}; the server's own clock was ${formatDuration(serverMs)} off`,
    );
  }
  return {
    name: "clock",
    result: "unchecked",
    evidence: `${evidence}, because of earlier leases or a wrong clock; only a new lease could distinguish them`,
    violations: [],
  };
}

/**
 * Estimates how far a Rust server's clock is ahead of this machine's, from the expiry of a new
 * lease minus its TTL. A response for an existing lease is less accurate, so the smallest offset is
 * used.
 */
function serverClock({ leases }: Facts): number | undefined {
  const distances = leases.flatMap(({ expiresAtMs, call }) =>
    call.method === "acquireLease" ? [aheadMs(Number(expiresAtMs - call.request.ttlMs), call)] : [],
  );
  return distances.toSorted((a, b) => Math.abs(a) - Math.abs(b))[0];
}

/** Returns how far `ms` is ahead of this machine's clock during the call, or negative if behind. */
function aheadMs(ms: number, { clockMs, invokedAt, respondedAt }: Call): number {
  const answeredMs = Math.ceil(clockMs + Number(respondedAt - invokedAt) / 1e6);
  return Math.max(ms - answeredMs, 0) + Math.min(ms - clockMs, 0);
}

function formatDuration(distanceMs: number): string {
  return formatElapsed(Math.abs(distanceMs), 1);
}

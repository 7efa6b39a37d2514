/** How `npm run stress` checks that a cluster has recovered. */
import { expect, test } from "vitest";
import { findRecoveryViolations } from "../../../../scripts/campaigns/stress/recovery.ts";
import type { FailedCall } from "../../../support/processes/client-history.ts";

const at = (ms: number): bigint => BigInt(ms) * 1_000_000n;
/** From 10 s to 13 s, and the next one comes at 23 s. */
const FAULT = {
  name: "kill leader",
  beganAt: at(10_000),
  endedAt: at(13_000),
  quietUntil: at(23_000),
  leavesMajority: true,
};
const EVERY_SECOND = Array.from({ length: 30 }, (_, index) => at(index * 1_000));

function failed(fromMs: number, toMs: number, deadlineMs = toMs - fromMs): FailedCall {
  return {
    kind: "getTs",
    outcome: "deadline",
    invokedAt: at(fromMs),
    respondedAt: at(toMs),
    deadlineMs,
  };
}

function checkRun({
  calls = [] as readonly FailedCall[],
  answeredAt = EVERY_SECOND,
  waitedMs = 0,
  fault = FAULT,
}): ReturnType<typeof findRecoveryViolations> {
  return findRecoveryViolations(fault, { failed: calls, answeredAt, waitedMs: () => waitedMs });
}

test("calls may fail during a fault, and if they begin soon after it", () => {
  const during = failed(11_000, 17_000);
  const recovery = { interruptedMs: 1_000, starvedMs: 0, recoveredMs: 0, violations: [] };
  expect(checkRun({ calls: [during] })).toEqual(recovery);
  const calls = [during, failed(17_900, 19_900)];
  expect(checkRun({ calls })).toEqual({ ...recovery, recoveredMs: 4_900 });
});

test("a call that begins later must not fail", () => {
  const last = failed(18_100, 20_100);
  expect(checkRun({ calls: [last, failed(17_000, 19_000)] }).violations).toEqual([
    { type: "not-recovered", fault: "kill leader", ms: 5_100, calls: 2, last },
  ]);
  expect(checkRun({ calls: [last], waitedMs: 200 }).violations).toEqual([]);
});

test("a call with a short deadline may fail, but not before that deadline", () => {
  expect(checkRun({ calls: [failed(19_000, 19_400)] }).violations).toEqual([]);
  expect(checkRun({ calls: [failed(19_000, 19_100, 400)] }).violations).toHaveLength(1);
});

test("ignores calls that overlap the next fault", () => {
  expect(checkRun({ calls: [failed(22_500, 28_500)] }).violations).toEqual([]);
  expect(checkRun({ calls: [failed(21_500, 27_500)] }).violations).toHaveLength(1);
});

test("clients are served while one node is away, but not while two are", () => {
  const answeredAt = EVERY_SECOND.filter((time) => time <= at(10_000) || time >= at(16_000));
  expect(checkRun({ answeredAt }).violations).toEqual([
    { type: "interrupted", fault: "kill leader", ms: 6_000 },
  ]);
  expect(checkRun({ answeredAt, fault: { ...FAULT, leavesMajority: false } }).violations).toEqual(
    [],
  );
});

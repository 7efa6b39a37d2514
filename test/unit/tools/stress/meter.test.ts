/** The figures that `npm run stress` shows while it runs. */
import { expect, test } from "vitest";
import { Meter } from "../../../../scripts/campaigns/stress/meter.ts";
import { Seen } from "../../../support/processes/client-history.ts";

const at = (ms: number): bigint => BigInt(ms) * 1_000_000n;

test("calls count in the second in which they end, each one once", () => {
  const seen = new Seen();
  const meter = new Meter(at(5_000));
  const answered = (from: number, to: number): void => {
    seen.timestamps.push({ first: 1n, count: 1, invokedAt: at(from), respondedAt: at(to) });
  };
  answered(4_000, 4_900); // before the first second
  answered(4_900, 5_100);
  answered(5_000, 5_010);
  meter.read([seen]);
  answered(5_500, 7_500);
  const request = { blocks: [{ key: "orders", count: 1 }], caller: 1 };
  seen.sequences.push(
    { ...request, invokedAt: at(7_000), answer: { starts: [1n], respondedAt: at(7_004) } },
    { ...request, invokedAt: at(7_000), endedAt: at(7_400) },
  );
  const times = { invokedAt: at(7_000), respondedAt: at(7_400), deadlineMs: 400 };
  seen.failed.push({ kind: "getSeq", outcome: "unknown", ...times });
  meter.read([seen]);
  meter.read([seen]);
  expect(meter.seconds()).toEqual([
    { calls: 2, failed: 0, medianMs: 200, p99Ms: 200, worstMs: 200 },
    { calls: 0, failed: 0, medianMs: 0, p99Ms: 0, worstMs: 0 },
    { calls: 2, failed: 1, medianMs: 2_000, p99Ms: 2_000, worstMs: 2_000 },
  ]);
  expect(meter.answeredAt()).toEqual([4_900, 5_010, 5_100, 7_004, 7_500].map(at));
});

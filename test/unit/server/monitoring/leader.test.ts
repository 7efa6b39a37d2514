import { expect, test } from "vitest";
import { epochFromParts } from "../../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { epochOf } from "../../../../src/paxos/core/model/ballot.ts";
import { toGauge } from "../../../../src/server/monitoring/metrics/server-series.ts";

test("the gauge of an epoch is a cluster's round, and grows with each start of a restored server", () => {
  expect(toGauge(epochOf({ round: 7, prio: 3, node: 2 as NodeId }))).toBe(7);
  expect([1n, 2n].map((starts) => toGauge(epochFromParts(500n, starts)))).toEqual([501, 502]);
});

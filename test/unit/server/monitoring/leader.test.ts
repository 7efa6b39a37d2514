import { expect, test } from "vitest";
import { epochFromParts } from "../../../../src/lib/base/epoch.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { epochOf } from "../../../../src/paxos/core/model/ballot.ts";
import { epochNumber } from "../../../../src/server/findings/leader.ts";

test("the number of an epoch is a cluster's round, and grows with each start of a restored server", () => {
  expect(epochNumber(epochOf({ round: 7, prio: 3, node: 2 as NodeId }))).toBe("7");
  expect([1n, 2n].map((starts) => epochNumber(epochFromParts(500n, starts)))).toEqual([
    "501",
    "502",
  ]);
});

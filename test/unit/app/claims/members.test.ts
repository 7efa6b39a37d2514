/** Claims do not wait for the members, because a node that cannot read them is refused as a peer. */

import { expect, test } from "vitest";
import { digestClaim } from "../../../../src/app/calls/claims.ts";
import { formatCalled, removeSecondClaim } from "../../../../src/machine/features.ts";
import { TestCluster } from "../../../../src/testing/app/test-cluster.ts";
import { shop } from "./shop.ts";

const machines = { shop };

test("the first claim works while a member is down, even if the others have restarted since", async () => {
  await using cluster = await TestCluster.start({ machines });
  await cluster.node(1).machines.shop.pay("tea");
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, machines);
  expect(await cluster.node(1).machines.shop.pay("tea", { claim: "a" })).toBe(2);
});

test("the active commands have the mark by which a leader of 0.12.0 does the same", async () => {
  await using cluster = await TestCluster.start({ machines });
  await cluster.node(1).machines.shop.pay("tea");
  const { state } = cluster.node(1).parts.application.findMachine("shop").machine;
  expect(state.active.commands).toContain("#format=12");
});

test("a leader of 0.12.0 receives only the digests of a user's own claim", () => {
  const both = digestClaim("a", "ann", "pay", undefined);
  const [own] = both.split(".");
  const called = (digests?: string) => formatCalled("pay", [`claim=${digests}`, "tax"], "ann.lee");
  expect(removeSecondClaim(called(both))).toBe(called(own));
  expect(removeSecondClaim(called(own))).toBe(called(own));
});

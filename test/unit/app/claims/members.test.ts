/** Claims wait until every member can read them. */
import { expect, test } from "vitest";
import { COMMAND_CLAIMS_FORMAT, FORMATS } from "../../../../src/lib/base/member-formats.ts";
import { TestCluster } from "../../../../src/testing/app/test-cluster.ts";
import { shop } from "./shop.ts";

const machines = { shop };
const OLDER = FORMATS.filter((format) => format < COMMAND_CLAIMS_FORMAT);

test("a claim is refused while a member is too old, even one that is down", async () => {
  let isOld = true;
  const formats = (id: number) => (isOld && id === 3 ? OLDER : FORMATS);
  await using cluster = await TestCluster.start({ machines, formats });
  // A simulated member reports older formats only to its peers, so it must not lead.
  cluster.kill(3);
  await cluster.serves();
  await cluster.deploy(3, machines);
  const pay = (id: number) => cluster.node(id).machines.shop.pay("tea", { claim: "a" });
  const refusal = {
    code: "TSO_NOT_ACTIVE",
    detail: expect.stringMatching(/^command pay of .*node 3/),
  };
  await expect(pay(1)).rejects.toMatchObject(refusal);
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, machines);
  await expect(pay(1)).rejects.toMatchObject(refusal);
  expect(await cluster.node(1).machines.shop.pay("tea")).toBe(1);
  isOld = false;
  await cluster.deploy(3, machines);
  expect([await pay(3), await pay(1)]).toEqual([2, 2]);
});

test("the first claim works while a current member is down, even if the others have restarted since", async () => {
  await using cluster = await TestCluster.start({ machines });
  await cluster.node(1).machines.shop.pay("tea");
  await cluster.pass(2_000);
  cluster.kill(3);
  for (const id of [1, 2]) await cluster.deploy(id, machines);
  expect(await cluster.node(1).machines.shop.pay("tea", { claim: "a" })).toBe(2);
});

test("a member that is rolled back before the first claim makes claims wait again", async () => {
  let isOld = false;
  const formats = (id: number) => (isOld && id === 3 ? OLDER : FORMATS);
  await using cluster = await TestCluster.start({ machines, formats });
  await cluster.node(1).machines.shop.pay("tea");
  await cluster.pass(2_000);
  cluster.kill(3);
  await cluster.serves();
  isOld = true;
  await cluster.deploy(3, machines);
  await cluster.pass(2_000);
  await expect(cluster.node(1).machines.shop.pay("tea", { claim: "a" })).rejects.toMatchObject({
    code: "TSO_NOT_ACTIVE",
  });
});

/** Three real nodes whose leader's connections for entries are blackholed (F7, Q5). */
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, expect, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";
import { until } from "../../../support/until.ts";

/** The default of `withLease`. A lease that is still held this much later has been renewed. */
const TTL_MS = 10_000;

let cluster: OracleCluster | undefined;
let client: OracleClient | undefined;
afterAll(async () => {
  await client?.close();
  await cluster?.end();
});

test("a default lease is kept while the existing connections stall, and then all new ones", async () => {
  const nodes = await OracleCluster.start();
  cluster = nodes;
  await nodes.waitForCatchUp();
  const oracle = OracleClient.connect(nodes.endpoints);
  client = oracle;
  const findLeader = () => until("a node leads", () => nodes.leader());

  await oracle.withLease("job", {}, async ({ signal }) => {
    const first = await findLeader();
    nodes.links.stall(first, "bulk");
    const before = await oracle.getSeq("invoices", 1);
    expect(await nodes.process(first).logged("lane-stalled")).toMatchObject({
      lane: "bulk",
      peer: expect.toBeOneOf(NODES.filter((node) => node !== first)),
    });

    const second = await findLeader();
    nodes.links.stall(second, "bulk", { isLasting: true });
    const after = await oracle.getSeq("invoices", 1);
    expect(after.start).toBe(before.start + 1n);
    expect(await findLeader()).not.toBe(second);
    await expect.poll(() => nodes.process(second).stderr).toContain('"reason":"stalled-lane"');

    await delay(TTL_MS, undefined, { signal });
  });
});

/** An operator raises a limit of a running cluster, by restarting each node with a higher flag. */
import { expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";

test("a rolling restart raises a limit, which then stays in force without the flag", async () => {
  let flags = ["--max-seq-keys", "2"];
  const cluster = await OracleCluster.start({ startArgs: () => flags });
  onTestFinished(() => cluster.end());
  await cluster.waitForCatchUp();
  await using client = OracleClient.connect(cluster.endpoints, { deadlineMs: 30_000 });
  for (const key of ["a", "b"]) await client.getSeq(key);
  await expect(client.getSeq("c")).rejects.toThrow("cap 2 reached");

  flags = ["--max-seq-keys", "3"];
  for (const node of NODES) await cluster.restartInTurn(node);
  const readLimit = async () => (await cluster.node(1).status())?.maxSequences;
  await expect.poll(readLimit).toBe(3);
  await client.getSeq("c");

  flags = [];
  for (const node of NODES) await cluster.restartInTurn(node);
  await expect(client.getSeq("d")).rejects.toThrow("cap 3 reached");
  expect(await client.getSeq("a")).toMatchObject({ start: 1n });
});

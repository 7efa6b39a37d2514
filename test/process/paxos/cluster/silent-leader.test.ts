/**
 * A client on real connections, whose leader is stopped. `test/sim/paxos/silent-leader.test.ts` checks
 * how long callers wait.
 */
import { expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../src/client/index.ts";
import { NODES, OracleCluster } from "../../../support/processes/oracle-cluster.ts";

/** Longer than the deadline, so only the discovery of the new leader can end an attempt. */
const ATTEMPT_TIMEOUT_MS = 60_000;
const DEADLINE_MS = 50_000;

test("calls leave a stopped leader for its successor without a timeout, and lose no number", async () => {
  const cluster = await OracleCluster.start();
  onTestFinished(() => cluster.end());
  await cluster.allAnswer();
  await using client = OracleClient.connect(cluster.endpoints, {
    attemptTimeoutMs: ATTEMPT_TIMEOUT_MS,
    deadlineMs: DEADLINE_MS,
  });
  const lease = await client.acquireLease("holder", { ttlMs: 300_000 });
  const takeNumbers = async (claim: string): Promise<bigint[]> => {
    const blocks = [client.getSeq("invoices"), client.getSeq("invoices", 1, { claim })];
    return (await Promise.all(blocks)).map(({ start }) => start).toSorted();
  };
  expect(await takeNumbers("before")).toEqual([0n, 1n]);
  const before = await client.getTs();
  const old = NODES[cluster.endpoints.indexOf(client.cachedLeader?.endpoint ?? "")];
  if (old === undefined) throw new Error("the client does not know the leader");

  cluster.signal(old, "SIGSTOP");
  const [timestamp, numbers] = await Promise.all([
    client.getTs(),
    takeNumbers("concurrent"),
    client.renewLease(lease.id),
  ]).finally(() => cluster.signal(old, "SIGCONT"));
  expect(timestamp).toBeGreaterThan(before);
  expect(numbers).toEqual([2n, 3n]);

  await cluster.waitForCatchUp();
  expect(await takeNumbers("after")).toEqual([4n, 5n]);
  cluster.checkNodes();
});

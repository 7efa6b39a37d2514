import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { type ClusterNode, PaxosCluster } from "../../../support/paxos/paxos-cluster.ts";

/** Returns a cluster whose follower has restarted, and waits for the first read of its log. */
function restartFollower() {
  const cluster = new PaxosCluster({ nodes: 3, options: { cacheBytes: 0 } });
  const [leader, other, follower] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const wait = () => {
    for (let tick = 0; tick < 20; tick++) {
      cluster.settle();
      while (follower.jobs?.snapshots.length) follower.jobs.snapshots.shift()?.();
    }
  };
  const propose = (id: number) => {
    cluster.put(leader, { type: "propose", id: id as RequestNumber, payload: encodeUtf8(`${id}`) });
    wait();
  };
  for (let tick = 0; tick < 3; tick++) cluster.settle();
  cluster.put(leader, { type: "campaign" });
  wait();
  propose(1);
  cluster.crash(follower, "kept");
  for (const id of [2, 3]) {
    propose(id);
    for (const { turn } of [leader, other]) turn?.wantSnapshot();
    wait();
  }
  for (const id of [4, 5, 6]) propose(id);
  cluster.start(follower);
  const jobs: ClusterNode["jobs"] = { logReads: [], snapshots: [] };
  follower.jobs = jobs;
  cluster.put(follower);
  expect(jobs.logReads).toHaveLength(1);
  return { cluster, follower, logReads: jobs.logReads, wait };
}

test("a read of the log that a snapshot has overtaken does not stop the node (S3)", () => {
  const { follower, logReads, wait } = restartFollower();
  // The entries after the snapshot leave the cache before they are all applied.
  follower.late = true;
  wait();
  expect(follower.disk.image.compactedThrough).toBeGreaterThan(0);
  expect(follower.applied).not.toContain("6");
  follower.late = false;
  while (logReads.length > 0) logReads.shift()?.();
  expect(follower.applied).toEqual(["1", "2", "3", "4", "5", "6"]);
});

test("a read that lacks the next entry to apply stops the node", () => {
  const { cluster, follower } = restartFollower();
  expect(() => cluster.put(follower, { type: "loaded", entries: [] })).toThrow(
    expect.objectContaining({ code: "TSO_STORAGE" }),
  );
});

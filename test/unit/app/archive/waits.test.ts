/** `node.archived()`, and consumers with `waitForArchive`. */
import { expect, test } from "vitest";
import { restoreApplication } from "../../../../src/recovery/restore-application.ts";
import { DIRECTORY } from "../../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { copyArchive, restore } from "../../../support/disk/archives.ts";
import { machines, stall, start } from "../../../support/disk/archiving-cluster.ts";
import * as separate from "../../../support/disk/rollbacks.ts";

const WAITING = { from: "start", waitForArchive: true };
type Cluster = Awaited<ReturnType<typeof start>>["cluster"];

async function expectImmediateRefusal(cluster: Cluster, id: number) {
  const { now } = cluster;
  await expect(cluster.node(id).archived()).rejects.toMatchObject({ code: "TSO_NOT_ACTIVE" });
  expect(cluster.now).toBe(now);
}

test("a node without an archive and a standby refuse immediately", async () => {
  await using run = await start({ nodes: 3, archivers: [1, 2] });
  const { cluster } = run;
  await run.put("a", 1);
  const standby = cluster.node(1).status().archive?.isStandby ? 1 : 2;
  await expectImmediateRefusal(cluster, standby);
  await expectImmediateRefusal(cluster, 3);
  await cluster.node(3 - standby).archived();
});

test("a drill refuses immediately", async () => {
  await using run = await start();
  const { cluster } = run;
  await run.put("a", 1);
  const source = await restore(await copyArchive(run.disk));
  cluster.kill(1);
  const world = { disk: new FaultyDisk(), nowMs: cluster.date.getTime() };
  const since = { skip: 100, leaseTtlCeiling: 1_000, windowAhead: 400, drill: true };
  await restoreApplication(DIRECTORY, source, since, world);
  cluster.replaceDisks(world.disk);
  await cluster.deploy(1, machines);
  await expectImmediateRefusal(cluster, 1);
});

test("a wait ends at its deadline, at its signal, and when the node closes", async () => {
  await using run = await start();
  const { cluster } = run;
  const node = cluster.node(1);
  await run.put("a", 1);
  const resume = stall(run.disk);
  await node.machines.a.put([2]);
  await expect(node.archived({ deadlineMs: 700 })).rejects.toMatchObject({
    code: "TSO_DEADLINE",
    message: expect.stringContaining("700"),
  });
  const stop = new AbortController();
  const reason = new Error("the caller has left");
  void cluster.pass(100).then(() => stop.abort(reason));
  await expect(node.archived({ signal: stop.signal })).rejects.toBe(reason);
  resume();
  await node.archived();
  await node.close();
  await expect(node.archived()).rejects.toMatchObject({ code: "TSO_CLOSED" });
});

test("concurrent callers share their flushes", async () => {
  await using run = await start();
  const node = run.cluster.node(1);
  await run.put("a", 0);
  let flushes = 0;
  run.disk.before = ({ name }) => {
    if (name === "datasync") flushes += 1;
  };
  const countFlushes = async (callers: number) => {
    await run.cluster.pass(1_000);
    flushes = 0;
    const call = (_: unknown, key: number) =>
      node.machines.a.put([key]).then(() => node.archived());
    await Promise.all(Array.from({ length: callers }, call));
    return flushes;
  };
  const alone = await countFlushes(1);
  expect(alone).toBeGreaterThan(0);
  expect(await countFlushes(64)).toBeLessThanOrEqual(3 * alone);
});

test("a waiting consumer runs on the writer of a shared archive, not on a standby", async () => {
  await using run = await start({ nodes: 3, archivers: [1, 2, 3] });
  const { cluster } = run;
  await run.put("a", 1);
  const isStandby = (id: number) => cluster.node(id).status().archive?.isStandby;
  const runners: number[] = [];
  for (const id of cluster.ids.toSorted((a, b) => Number(isStandby(b)) - Number(isStandby(a)))) {
    cluster.node(id).consume("a", "email", () => runners.push(id), WAITING);
    await cluster.pass(8_000);
  }
  expect(runners.map(isStandby)).toEqual([false]);
  expect(cluster.ids.flatMap((id) => cluster.node(id).status().problems)).toEqual([]);
});

test("a waiting consumer leaves a node whose archive hangs", async () => {
  await using run = await separate.start();
  const { cluster } = run;
  const runners: number[] = [];
  for (const id of [1, 2]) {
    cluster.node(id).consume("a", "email", () => runners.push(id), WAITING);
    await cluster.pass(2_000);
  }
  const resume = stall(run.volumeOf(1));
  await run.issue();
  await cluster.pass(30_000);
  resume();
  expect(runners).toEqual([1, 2]);
});

test("a rebuild receives no scan with rows that the archive lacks", async () => {
  await using run = await start();
  const node = run.cluster.node(1);
  await run.put("a", 1);
  let attempts = 0;
  const rebuild = () => expect(++attempts, "the first attempt fails").toBeGreaterThan(1);
  node.consume("a", "copy", () => undefined, { waitForArchive: true, rebuild });
  await run.cluster.until("the first attempt", () => attempts === 1);
  const resume = stall(run.disk);
  await node.machines.a.put([2]);
  await run.cluster.pass(3_000);
  expect(attempts).toBe(1);
  resume();
  await run.cluster.until("the second attempt", () => attempts === 2);
});

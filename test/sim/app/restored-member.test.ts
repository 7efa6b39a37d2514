/** M10: node 1 is restored from a backup, whatever the state of the other nodes. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { readBackup } from "../../../src/app/archive/backup.ts";
import { defineMachine } from "../../../src/app/index.ts";
import { AppNode } from "../../../src/app/node/node.ts";
import { silentLogger } from "../../../src/lib/base/logger.ts";
import { StateFileReader } from "../../../src/recovery/backup-file.ts";
import { restoreApplication } from "../../../src/recovery/restore-application.ts";
import { TestCluster } from "../../../src/testing/app/test-cluster.ts";
import { extendTimers } from "../../../src/testing/failover/idle-timers.ts";
import { DIRECTORY, peerAddress, SEGMENT_BYTES } from "../../../src/testing/failover/node.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { property } from "../../support/property.ts";

const tickets = defineMachine({
  state: {},
  commands: { take: (_state, _input: undefined, tx) => tx.nextNumber("tickets") },
});
const machines = { tickets };
type Cluster = TestCluster<typeof machines>;

const OTHERS = [2, 3];
/** Long enough for every running node to dial node 1 again. */
const REDIAL_MS = 3_000;
const peerState = fc.constantFrom("running", "stopped", "silent", "empty", "drill");

property(
  "M10: a restored node is refused if and only if an old node answers, and stops no running node",
  fc.property(
    fc.record({
      seed: fc.nat(),
      states: fc.tuple(peerState, peerState),
      drill: fc.constantFrom(false, false, true),
      mayJoin: fc.boolean(),
    }),
    async ({ seed, states, drill, mayJoin }) => {
      const having = (state: (typeof states)[0]) => OTHERS.filter((_, at) => states[at] === state);
      const replaced = [...having("empty"), ...having("drill")];
      const foundersMayJoin = mayJoin || replaced.length > 0;
      await using cluster = await TestCluster.start({ machines, seed, foundersMayJoin });
      const disks = new Map([[1, await restore(cluster, { drill })]]);
      for (const id of having("drill")) disks.set(id, await restore(cluster, { drill: true }));
      for (const id of having("empty")) disks.set(id, new FaultyDisk());
      for (const [id, disk] of disks) cluster.swapDisk(id, disk);
      for (const id of having("stopped")) cluster.kill(id);
      for (const id of having("silent")) cluster.cutLink(1, id);
      for (const id of replaced) await cluster.deploy(id, machines);

      if (drill || having("running").length === 0) {
        await expectToServe(cluster);
      } else {
        await expectRefusal(cluster, having("running"));
        await deleteMarker(cluster);
        await expectRefusal(cluster, having("running"));
      }
      await cluster.pass(REDIAL_MS);
      for (const id of having("running")) expect(cluster.isRunning(id)).toBe(true);
      // M10. An old node that did not answer stops once it hears of its successor.
      const superseded = new RegExp(`^node [${having("silent").join("")}] .*SUPERSEDED`);
      for (const fault of cluster.faults.splice(0)) expect(fault).toMatch(superseded);
    },
  ),
  { runs: 40 },
);

test("M10: a refused node stays refused after the old nodes have stopped, and after a power cut", async () => {
  await using cluster = await TestCluster.start({ machines });
  cluster.swapDisk(1, await restore(cluster));
  await expectRefusal(cluster, OTHERS);
  for (const id of OTHERS) cluster.kill(id);
  cluster.swapDisk(1, takeDisk(cluster).powerCut("drops"));
  await expectFailedStart(cluster, "was still running at an earlier start");
});

test("M10: a restored node that has served at its address no longer yields to old nodes", async () => {
  await using cluster = await TestCluster.start({ machines });
  cluster.swapDisk(1, await restore(cluster));
  await expectRefusal(cluster, OTHERS);
  for (const id of OTHERS) cluster.kill(id);
  await deleteMarker(cluster);
  const node = await cluster.deploy(1, machines);
  await cluster.until("it has moved", () => node.status().members[0]?.address === peerAddress(1));
  await node.machines.tickets.take(undefined);
  cluster.kill(1);
  for (const id of OTHERS) await cluster.deploy(id, machines);
  await expectToServe(cluster);
  await cluster.until("the old nodes stop", () => !OTHERS.some((id) => cluster.isRunning(id)));
  expect(cluster.faults.splice(0)).toEqual(OTHERS.map(() => expect.stringContaining("SUPERSEDED")));
});

test("M10: a restored node still yields after it was tried without peers", async () => {
  await using cluster = await TestCluster.start({ machines });
  const disk = await restore(cluster);
  const timers = extendTimers(cluster.timers);
  const oracle = { clock: () => cluster.date.getTime() };
  const alone = await AppNode.inWorld(
    { directory: DIRECTORY, machines, logger: silentLogger, oracle },
    { timers, serverTimers: timers, storage: { disk, segmentBytes: SEGMENT_BYTES.log } },
  );
  await alone.machines.tickets.take(undefined);
  await alone.close();
  cluster.swapDisk(1, disk);
  await expectRefusal(cluster, OTHERS);
});

async function restore(cluster: Cluster, { drill = false } = {}): Promise<FaultyDisk> {
  const node = cluster.node(1);
  await node.machines.tickets.take(undefined);
  const reader = new StateFileReader({ keepsMachines: true });
  for await (const bytes of readBackup(node.log)) reader.push(bytes);
  const { tables, application = expect.fail("the backup has no machines") } = reader.finish();
  const disk = new FaultyDisk();
  const since = { skip: 10, drill, leaseTtlCeiling: 1_000, windowAhead: 400 };
  const world = { disk, nowMs: cluster.date.getTime() };
  await restoreApplication(DIRECTORY, { tables, application }, since, world);
  return disk;
}

async function expectToServe(cluster: Cluster): Promise<void> {
  const node = await cluster.deploy(1, machines);
  expect(await node.machines.tickets.take(undefined)).toBeGreaterThan(10n);
}

async function expectRefusal(cluster: Cluster, running: readonly number[]): Promise<void> {
  await expectFailedStart(cluster, running.map(peerAddress).join(", "));
}

async function expectFailedStart(cluster: Cluster, message: string): Promise<void> {
  cluster.restart(1);
  await cluster.until("the start ends", () => cluster.isRunning(1) || cluster.faults.length > 0);
  expect(cluster.isRunning(1)).toBe(false);
  expect(cluster.faults.splice(0)).toEqual([expect.stringContaining(message)]);
  cluster.kill(1);
}

function takeDisk(cluster: Cluster): FaultyDisk {
  return cluster.swapDisk(1, new FaultyDisk()) ?? expect.fail("node 1 has no disk");
}

async function deleteMarker(cluster: Cluster): Promise<void> {
  const disk = takeDisk(cluster).powerCut("keeps");
  await disk.remove(`${DIRECTORY}/RESTORE-REFUSED`);
  cluster.swapDisk(1, disk);
}

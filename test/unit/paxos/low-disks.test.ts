/** Clusters in which every disk is nearly full. */

import { afterEach, expect, test } from "vitest";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { OPAQUE } from "../../../src/lib/base/opaque.ts";
import type { ConsensusDriver } from "../../../src/oracle/driver.ts";
import { logDriver } from "../../../src/oracle/drivers/log.ts";
import type { MemoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import { runServing, type ServingWorld } from "../../support/oracle/serving.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

/** Sets the free space of a node's disk, in bytes. */
async function leave(id: number, bytes: number): Promise<void> {
  const disk = world.disk(id);
  disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  disk.capacityBytes -= (await disk.freeBytes("/data")) - bytes;
}

/** An oracle on each node of the cluster. */
async function startOracles(): Promise<readonly ServingWorld[]> {
  const served: ServingWorld[] = [];
  for (const id of world.ids) {
    const machine = new OracleMachine();
    const { node } = await world.start(id, { machine });
    const driver = logDriver({ log: node, machine });
    // `runServing` copies the driver's own properties
    const on = {
      [OPAQUE]: "ConsensusDriver",
      leadership: (options) => driver.leadership(options),
      submit: (command) => driver.submit(command),
      confirm: (epoch, options) => driver.confirm(epoch, options),
      view: () => driver.view(),
      close: () => driver.close(),
      [Symbol.asyncDispose]: () => driver.close(),
    } satisfies ConsensusDriver;
    served.push(
      runServing({
        on: on as ConsensusDriver as MemoryDriver,
        windowAheadMs: 3_000,
        failoverAdvanceMs: 3_000,
      }),
    );
  }
  return served;
}

/** For 20 s, each second: whether a node grants a timestamp. */
async function askForTimestamps(served: readonly ServingWorld[]): Promise<readonly boolean[]> {
  const granted: boolean[] = [];
  for (let second = 0; second < 20; second++) {
    for (const each of served) {
      each.clock.now += 1_000;
      void each.pass(1_000);
    }
    await world.pass(1_000);
    const answers = await Promise.all(served.map(({ serving }) => serving.getTs(1)));
    granted.push(answers.some(({ ok }) => ok));
  }
  return granted;
}

test("an oracle continues granting while every disk has 250 MB free", async () => {
  world = new NodeWorld();
  const served = await startOracles();
  await world.until("one serves", () =>
    served.some(({ serving }) => serving.state.type === "serving"),
  );
  for (const id of world.ids) await leave(id, 250_000_000);
  await world.until("it is seen", () =>
    world.ids.every((id) => world.running(id).node.status().diskRoom === "low"),
  );
  const granted = await askForTimestamps(served);
  // the first to see it may hand over to one that has not
  expect(granted.slice(3)).not.toContain(false);
});

test("a new cluster serves on volumes of 260 MB", async () => {
  world = new NodeWorld();
  for (const id of world.ids) world.disk(id).capacityBytes = 260_000_000;
  const served = await startOracles();
  const granted = await askForTimestamps(served);
  expect(granted.slice(3)).not.toContain(false);
});

test("while all disks are full, callers are told so, and the cluster continues once there is room", async () => {
  world = new NodeWorld();
  const served = await startOracles();
  await askForTimestamps(served);
  for (const id of world.ids) await leave(id, 50_000_000);
  await askForTimestamps(served);
  for (const { serving } of served) {
    expect(await serving.getTs(1)).toMatchObject({
      failure: { details: expect.stringMatching(/^overloaded: the disk is nearly full: /) },
    });
  }
  for (const id of world.ids) await leave(id, 1_000_000_000);
  expect((await askForTimestamps(served)).slice(8)).not.toContain(false);
});

test("the log stays short while the disk is nearly full, so that small entries always fit", async () => {
  world = new NodeWorld(1);
  const core = { snapshotEntries: 640, snapshotBytes: 2 ** 40 };
  const { node } = await world.start(1, {
    init: true,
    core,
    diskRoom: { lowBytes: 10_000_000, noneBytes: 1_000_000 },
  });
  await world.leader();
  await leave(1, 2_000_000);
  await world.until("it is seen", () => node.status().diskRoom === "low");
  for (let count = 0; count < 600; count++) {
    expect(await node.propose(encodeUtf8(`${count}`))).toMatchObject({ type: "applied" });
  }
  // a snapshot leaves the processor to others, however much of the test's time passes
  await world.until("the log is short", () => {
    const { appliedThrough = 0, compactedThrough = 0 } = node.status();
    return appliedThrough - compactedThrough < 150;
  });
  expect(node.status().diskRoom).toBe("low");
});

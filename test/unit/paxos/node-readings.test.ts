/** What a node measures for metrics. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { LogReadings } from "../../../src/lib/base/measures.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

const SMALL = { snapshotEntries: 10, snapshotBytes: 100_000, cacheBytes: 0 } as const;

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld(1);
});
afterEach(() => world.end());

function readings(): LogReadings {
  return world.running(1).node.status().readings ?? expect.unreachable("it runs");
}

test("a node counts its flushes and snapshots, and knows how much room its disk had", async () => {
  await world.start(1, { core: SMALL, init: true });
  for (let each = 0; each < 15; each++) await world.apply(`${each}`);
  await world.until("a snapshot is taken", () => readings().snapshots.taken > 0);
  const { disk, snapshots, formats } = readings();
  expect(disk.flushes.count).toBeGreaterThanOrEqual(15);
  expect(disk.writingForMs).toBe(0);
  expect(disk.freeBytes).toBeGreaterThan(0);
  expect(snapshots).toEqual({ taken: 1, failed: 0 });
  expect(formats).toEqual({ min: 1, max: 12, common: 12 });
});

test("a hanging write is visible while it hangs", async () => {
  await world.start(1, { init: true });
  await world.apply("first");
  const { count } = readings().disk.flushes;
  let answer: () => void = () => undefined;
  const hangs = new Promise<void>((resolve) => {
    answer = resolve;
  });
  world.disk(1).before = () => hangs;
  const applied = world.apply("second");
  await world.pass(700);
  expect(readings().disk.writingForMs).toBeGreaterThan(600);
  answer();
  await applied;
  expect(readings().disk.writingForMs).toBeLessThan(100);
  expect(readings().disk.flushes.count).toBeGreaterThan(count);
  expect(readings().disk.flushes.sum).toBeGreaterThan(0.6);
});

test("a snapshot that cannot be written counts as failed", async () => {
  await world.start(1, { core: SMALL, init: true });
  world.disk(1).before = ({ name, path }) => {
    if (name === "write" && path.startsWith("/data/snapshots")) {
      throw Object.assign(new Error("EIO"), { code: "EIO" });
    }
  };
  for (let each = 0; each < 15; each++) await world.apply(`${each}`);
  await world.until("it has failed", () => readings().snapshots.failed > 0);
  expect(readings().snapshots.taken).toBe(0);
});

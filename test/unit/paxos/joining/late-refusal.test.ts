/** A disk that refuses a piece of a snapshot only after its pull was given up (S1). */
import { afterEach, expect, test } from "vitest";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

const core = {
  snapshotEntries: 10,
  snapshotChunkBytes: 64,
  snapshotWindowBytes: 256,
  cacheBytes: 0,
  // A pull waits for its own disk, so it is given up only when the source deletes the snapshot.
  maxRetainedBytes: 1,
} as const;

async function leaveOneBehind() {
  world = new NodeWorld();
  for (const id of world.ids) await world.start(id, { core });
  await world.apply("first");
  const leader = (await world.leader()).node.node;
  const [away = 0, follower = 0] = world.ids.filter((id) => id !== leader);
  world.crash(away);
  for (let each = 1; each <= 60; each++) await world.apply(`command ${each}`);
  await world.pass(2_000);
  return { leader, away, follower };
}

test.each([
  ["newer", 40, 100],
  ["same", 3, 0],
])("the node continues with the %s snapshot that it pulls by then", async (_, later, pauseMs) => {
  const { away } = await leaveOneBehind();
  let failed = 0;
  world.disk(away).before = async ({ name, path }) => {
    if (name !== "write" || !path.startsWith("/data/snapshots/") || failed > 0) return;
    failed += 1;
    await new Promise<void>((resolve) => {
      world.timers.after(8_000, resolve);
    });
    throw Object.assign(new Error("EIO: i/o error, write"), { code: "EIO" });
  };
  const { machine } = await world.start(away, { core });
  for (let each = 1; each <= later; each++) {
    await world.apply(`later ${each}`);
    await world.pass(pauseMs);
  }
  await world.until("it has caught up", () => machine.commands.length === 61 + later);
  expect(failed).toBe(1);
});

test("the node continues with the source that has replaced a stalled one", async () => {
  const { leader, away, follower } = await leaveOneBehind();
  const stall = world.pass(12_000);
  world.disk(follower).before = ({ name, path }) =>
    name === "readPart" && path.startsWith("/data/snapshots/") ? stall : undefined;

  const findSource = () => world.running(away).node.status().work[0]?.peer;
  const sources: unknown[] = [];
  world.disk(away).before = async ({ name, path }) => {
    if (name !== "create" || !path.startsWith("/data/snapshots/") || sources.length > 0) return;
    sources.push(findSource());
    await world.pass(8_000);
    sources.push(findSource());
    throw Object.assign(new Error("EIO: i/o error, open"), { code: "EIO" });
  };
  const { machine } = await world.start(away, { core });
  await stall;
  expect(sources).toEqual([follower, leader]);
  expect(machine.commands).toHaveLength(61);
});

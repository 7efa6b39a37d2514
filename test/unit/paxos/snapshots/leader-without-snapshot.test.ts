/** A leader with a compacted log, but no snapshot to offer: its peers may have one (S1). */
import { afterEach, expect, test } from "vitest";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

const core = { snapshotEntries: 10, cacheBytes: 0 } as const;

// After a restart, the node no longer knows that the leader has failed as a source.
test.each([false, true])(
  "a node pulls the snapshot of another follower (restarted: %s)",
  async (isRestarted) => {
    world = new NodeWorld();
    for (const id of world.ids) await world.start(id, { core });
    await world.apply("first");
    const leader = (await world.leader()).node.node;
    const [away = 0, source = 0] = world.ids.filter((id) => id !== leader);
    world.crash(away);
    for (let each = 1; each <= 60; each++) await world.apply(`command ${each}`);
    await world.pass(2_000);
    // the leader can neither read its snapshots nor take another
    world.disk(leader).before = ({ name, path }) => {
      if ((name === "readPart" || name === "create") && path.startsWith("/data/snapshots/")) {
        throw Object.assign(new Error("EIO: i/o error"), { code: "EIO" });
      }
    };
    await world.running(source).node.close();
    world.forget(source);

    await world.start(away, { core });
    await world.until("the leader finds its snapshots damaged", () =>
      world.lines.some((line) => line.node === leader && line["event"] === "snapshot-damaged"),
    );
    await world.pass(3_000);
    if (isRestarted) {
      await world.until(
        "the leader offers none",
        () => !world.running(leader).node.status().snapshot,
      );
      await world.running(away).node.close();
      await world.start(away, { core });
    }
    const { machine } = world.running(away);
    expect(machine.commands).toEqual([]);
    await world.start(source, { core });
    const began = world.timers.now();
    await world.until("it has caught up", () => machine.commands.length === 61);
    expect(world.timers.now() - began).toBeLessThan(15_000);
    expect((await world.leader()).node.node).toBe(leader);
  },
);

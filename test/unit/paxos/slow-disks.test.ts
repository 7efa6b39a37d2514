/** Disks that answer, but slowly, under more load than they can take: the leader stays (Q4). */
import { afterEach, expect, test } from "vitest";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

/** The defaults in small, so that the test is fast. */
const SCALE = 32;
const defaults = resolveCoreOptions();
const core = {
  maxUncommittedBytes: defaults.maxUncommittedBytes / SCALE,
  maxUnpersistedBytes: defaults.maxUnpersistedBytes / SCALE,
  maxWriteBytes: defaults.maxWriteBytes / SCALE,
  maxSyncBytes: defaults.maxSyncBytes / SCALE,
  maxEntryBytes: 50_000,
};
const PAYLOAD = new Uint8Array(10_000).fill(120);

let world: NodeWorld;
afterEach(() => world.end());

test.each([
  // more flushes wait than the disk makes in `diskStallTicks`
  ["of the leader", 120, {}, 200],
  ["of every node", 220, {}, 100],
  ["of every node", 220, { maxWriteBytes: 262_144 }, 400],
])(
  "the leader stays if the disk %s takes %s ms for a flush, with options %j",
  async (whose, flushMs, options, least) => {
    world = new NodeWorld();
    const slow = new Set<number>();
    for (const id of world.ids) {
      const before = ({ name, path }: { readonly name: string; readonly path: string }) => {
        if (name !== "datasync" || !path.startsWith("/data/log") || !slow.has(id)) return;
        return new Promise<void>((resolve) => {
          world.timers.after(flushMs, resolve);
        });
      };
      world.setDisk(id, new FaultyDisk({ before }));
    }
    for (const id of world.ids) await world.start(id, { core: { ...core, ...options } });
    await world.apply("before");
    const { node } = await world.leader();
    const { epoch } = node.status();
    for (const id of whose === "of every node" ? world.ids : [node.node]) slow.add(id);
    let applied = 0;
    for (let time = 0; time < 10_000; time += 50) {
      for (let count = 0; count < 12; count++) {
        void node.propose(PAYLOAD).then(({ type }) => {
          if (type === "applied") applied += 1;
        });
      }
      await world.pass(50);
    }
    slow.clear();
    expect(node.status()).toMatchObject({ role: "leader", epoch });
    expect(applied).toBeGreaterThan(least);
  },
);

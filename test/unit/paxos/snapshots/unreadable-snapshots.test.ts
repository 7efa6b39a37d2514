/** A disk that cannot read a sector of a snapshot: the files around it are used all the same. */
import { afterEach, beforeEach, expect, test } from "vitest";
import type { SnapshotMeta } from "../../../../src/paxos/core/model/snapshot.ts";
import { inspectWal } from "../../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

const core = { snapshotEntries: 10, cacheBytes: 0 } as const;

let world: NodeWorld;
let snapshots: readonly SnapshotMeta[];

/** A cluster of one that has stopped, with two snapshots. */
beforeEach(async () => {
  world = new NodeWorld(1);
  const { storage, node } = await world.start(1, { core, init: true });
  for (let each = 1; each <= 60; each++) await world.apply(`command ${each}`);
  await world.pass(2_000);
  snapshots = storage.snapshots();
  expect(snapshots).toHaveLength(2);
  await node.close();
  world.forget(1);
});
afterEach(() => world.end());

function failReads(file: string): void {
  world.disk(1).before = ({ name, path }) => {
    if ((name === "read" || name === "readPart") && path.endsWith(file)) {
      throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
    }
  };
}

test.each([
  ["older", "data"],
  ["newest", "data"],
  ["older", "meta"],
  ["newest", "meta"],
])(
  "a node starts although the %s snapshot has an unreadable .%s file",
  async (which, extension) => {
    const [older, newest] = snapshots;
    const file = `${(which === "older" ? older : newest)?.id}.${extension}`;
    failReads(file);
    const found = await inspectWal({ directory: "/data", disk: world.disk(1) });
    expect(found.snapshots).toEqual([which === "older" ? newest : older]);
    expect(found.unusable).toEqual([`/data/snapshots/${file}: the disk cannot read it (EIO)`]);

    const { machine, storage } = await world.start(1, { core });
    await world.until("it has its state", () => machine.commands.length === 60);
    for (let each = 1; each <= 30; each++) await world.apply(`later ${each}`);
    await world.until("there are two newer ones", () =>
      storage.snapshots().every(({ slot }) => slot > (newest?.slot ?? 0)),
    );
    expect(await world.disk(1).list("/data/snapshots")).not.toContain(file);
  },
);

test("an unreadable snapshot is kept, because a later start may be able to read it", async () => {
  for (const { id } of snapshots) {
    failReads(`${id}.meta`);
    const options = { directory: "/data", node: 1, disk: world.disk(1), segmentBytes: 65_536 };
    await (await openWal(options)).close();
  }
  failReads("none");
  const { snapshots: found } = await inspectWal({ directory: "/data", disk: world.disk(1) });
  expect(found).toEqual(snapshots);
});

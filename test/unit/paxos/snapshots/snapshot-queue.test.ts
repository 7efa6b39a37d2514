/** What a node still writes of snapshots that it has given up while its disk hung. */
import { expect, test } from "vitest";
import { type NodeId, slot } from "../../../../src/lib/base/ids.ts";
import { silentLogger } from "../../../../src/lib/base/logger.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";
import { SnapshotStore } from "../../../../src/paxos/node/snapshots/snapshot-store.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import type { TurnInput } from "../../../../src/paxos/turn/actions.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { ListMachine } from "../../../support/paxos/node-world.ts";

const X = "a".repeat(32);
const Y = "b".repeat(32);

function metaOf(id: string) {
  const origin = { round: 1, prio: 0, node: 1 as NodeId };
  const configuration = { version: 1, slot: slot(1), nextNodeId: 2 as NodeId, members: [] };
  return { id, slot: slot(1), origin, chain: 0, configuration, bytes: 1_000, sha256: "" };
}

test("snapshots that are abandoned while the disk hangs write nothing more, and free their chunks", async () => {
  let hang: (release: () => void) => void = () => undefined;
  const hangs = new Promise<() => void>((resolve) => {
    hang = resolve;
  });
  const written: string[] = [];
  const disk = new FaultyDisk({
    before: ({ name, path }) => {
      if (name !== "write" || !path.endsWith(".data")) return undefined;
      return written.push(path) === 1 ? new Promise<void>((resolve) => hang(resolve)) : undefined;
    },
  });
  const storage = await openWal({ directory: "/data", node: 1, disk, segmentBytes: 65_536 });
  const store = new SnapshotStore({
    timers: realTimers,
    storage,
    machine: new ListMachine(),
    diskRoom: { lowBytes: 0, noneBytes: 0 },
    logger: silentLogger,
  });
  const yIsStored = new Promise<TurnInput>((resolve, reject) =>
    store.attach((input) => "id" in input && input.id === Y && resolve(input), reject),
  );
  const bytes = new Uint8Array(100);
  store.carryOut({ type: "stage", meta: metaOf(X) });
  store.carryOut({ type: "store", id: X, bytes });
  const release = await hangs;
  store.carryOut({ type: "store", id: X, bytes });
  store.carryOut({ type: "drop", id: X });
  store.carryOut({ type: "stage", meta: metaOf(Y) });
  store.carryOut({ type: "store", id: Y, bytes });
  release();
  expect(await yIsStored).toEqual({ type: "snapshot-stored", id: Y, bytes: 100 });
  expect(written).toEqual([X, Y].map((id) => `/data/snapshots/${id}.data`));
  await store.stop();
  await storage.close();
});

/** How a node checks a snapshot of its own that a peer could not use. */
import { expect, test } from "vitest";
import { type NodeId, slot } from "../../../../src/lib/base/ids.ts";
import type { LogFields } from "../../../../src/lib/base/logger.ts";
import { realTimers } from "../../../../src/lib/platform/timers.ts";
import { SnapshotStore } from "../../../../src/paxos/node/snapshots/snapshot-store.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import type { TurnInput } from "../../../../src/paxos/turn/actions.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { ListMachine } from "../../../support/paxos/node-world.ts";

test("a snapshot that is deleted while it is checked is not reported as damaged (S5)", async () => {
  const disk = new FaultyDisk();
  const options = { directory: "/data", node: 1, disk, segmentBytes: 65_536 };
  const storage = await openWal(options);
  const sink = await storage.stageSnapshot("5".repeat(32));
  await sink.write(new Uint8Array(100));
  const origin = { round: 1, prio: 0, node: 1 as NodeId };
  const configuration = { version: 1, slot: slot(1), nextNodeId: 2 as NodeId, members: [] };
  const meta = await sink.finish({ slot: slot(1), origin, chain: 0, configuration });
  const lines: unknown[] = [];
  const at = (fields: LogFields): void => void lines.push(fields);
  const store = new SnapshotStore({
    timers: realTimers,
    storage,
    machine: new ListMachine(),
    diskRoom: { lowBytes: 0, noneBytes: 0 },
    logger: { debug: at, info: at, warn: at, error: at },
  });
  const checked = new Promise<TurnInput>((resolve, reject) => store.attach(resolve, reject));
  let read = (): void => undefined;
  disk.before = ({ name }) =>
    name === "readPart"
      ? new Promise<void>((resolve) => {
          read = resolve;
        })
      : undefined;
  store.carryOut({ type: "check", meta });
  await storage.dropSnapshot(meta.id);
  read();
  expect(await checked).toEqual({ type: "snapshot-checked", id: meta.id, isIntact: false });
  expect(store.problems).toEqual([]);
  expect(lines).toEqual([]);
  await store.stop();
  await storage.close();
});

import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import type { NodeId } from "../../../../src/base/ids.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import type { SnapshotMeta } from "../../../../src/paxos/core/model/snapshot.ts";
import { SnapshotReceiver } from "../../../../src/paxos/turn/snapshot-transfer.ts";

test("a download times out while it waits for its source, but not for its own disk", () => {
  const options = resolveCoreOptions({ snapshotChunkBytes: 10, snapshotWindowBytes: 10 });
  const receiver = new SnapshotReceiver(options);
  const from = 2 as NodeId;
  receiver.begin({ from, meta: { id: "s", bytes: 20 } as SnapshotMeta }, 0, []);
  expect(receiver.ask(0)).toMatchObject([{ message: { position: 0, length: 10 } }]);
  const bytes = new Uint8Array(10);
  receiver.onChunk(
    from,
    { type: "snapshot-chunk", snapshot: "s", position: 0, bytes, crc: crc32(bytes) },
    1,
    [],
  );
  expect(receiver.isStuck(1_000, 500)).toBe(false);
  expect(receiver.ask(1_000)).toMatchObject([{ message: { length: 0 } }]);

  receiver.onStored("s", 10, 1_001, []);
  expect(receiver.ask(1_001)).toMatchObject([{ message: { position: 10, length: 10 } }]);
  expect([1_500, 1_501].map((tick) => receiver.isStuck(tick, 500))).toEqual([false, true]);
});

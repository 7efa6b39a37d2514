import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { resolveCoreOptions } from "../../../../src/paxos/core/model/options.ts";
import type { SnapshotMeta } from "../../../../src/paxos/core/model/snapshot.ts";
import {
  SnapshotReceiver,
  type SnapshotWork,
} from "../../../../src/paxos/turn/snapshot-transfer.ts";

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

test.for([
  { size: 10, afterwards: undefined, last: "finish" },
  { size: 20, afterwards: "gone", last: "store" },
])(
  "a download of $size bytes stores its first 10 before it heeds that the source has lost the snapshot",
  ({ size, afterwards, last }) => {
    const receiver = new SnapshotReceiver(resolveCoreOptions({ snapshotChunkBytes: 10 }));
    const from = 2 as NodeId;
    const work: SnapshotWork[] = [];
    receiver.begin({ from, meta: { id: "s", bytes: size } as SnapshotMeta }, 0, work);
    receiver.ask(0);
    const chunk = { type: "snapshot-chunk", snapshot: "s" } as const;
    const bytes = new Uint8Array(10);
    receiver.onChunk(from, { ...chunk, position: 0, bytes, crc: crc32(bytes) }, 1, work);
    const sayGone = () => receiver.onChunk(from, { ...chunk, position: 10, crc: 0 }, 2, work);

    expect(sayGone()).toBeUndefined();
    receiver.onStored("s", 10, 2, work);
    expect(sayGone()).toBe(afterwards);
    expect(work.at(-1)?.type).toBe(last);
  },
);

/** The replay of a journal rebuilds exactly the log that its batches have left. */
import fc from "fast-check";
import { openWal } from "../../src/paxos/storage/wal.ts";
import {
  assertHolds,
  assertRecovered,
  type BatchPlan,
  formAlone,
} from "../../src/testing/conformance/storage-batches.ts";
import { FaultyDisk } from "../../src/testing/faulty-disk.ts";
import { property } from "../support/property.ts";

/** Counts are small, so that operations often end exactly where a ballot or a batch begins. */
const anyBatch: fc.Arbitrary<BatchPlan> = fc.record(
  {
    newBallot: fc.boolean(),
    install: sometimes(fc.record({ beyond: fc.nat(3), keepTail: fc.boolean() })),
    truncate: fc.nat(3),
    append: fc.array(fc.nat(1_000), { maxLength: 3 }),
    decide: sometimes(fc.nat(4)),
    compact: sometimes(fc.nat(4)),
  },
  { noNullPrototype: true },
);

/** For each process in turn, the batches that it writes before the power fails. */
const anyProcesses = fc.array(fc.array(anyBatch, { maxLength: 4 }), { maxLength: 10 });

property(
  "a replay recovers every acknowledged batch, and nothing of the entries that were removed",
  fc.asyncProperty(anyProcesses, async (processes) => {
    let disk = new FaultyDisk();
    let storage = await open(disk);
    const history = await formAlone(storage);
    for (const batches of processes) {
      for (const batch of batches) await storage.write(history.next(batch));
      disk = disk.powerCut("drops");
      storage = await open(disk);
      assertRecovered(storage.recovered(), history.state);
      await assertHolds(storage, history.state);
    }
    await storage.close();
  }),
);

function open(disk: FaultyDisk) {
  return openWal({ directory: "/data", node: 1, disk, segmentBytes: 4_096 });
}

function sometimes<T>(arbitrary: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> {
  const never = { arbitrary: fc.constant(undefined), weight: 3 };
  return fc.oneof({ withCrossShrink: true }, never, { arbitrary, weight: 1 });
}

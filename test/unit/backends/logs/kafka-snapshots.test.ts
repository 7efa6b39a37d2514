import * as fc from "fast-check";
import { expect, test } from "vitest";
import { openDirectory } from "../../../../src/backends/logs/kafka/directory.ts";
import {
  loadSnapshot,
  type SnapshotStorage,
  saveSnapshot,
  trimSnapshots,
} from "../../../../src/backends/logs/kafka/snapshots.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { property } from "../../../support/property.ts";

const save = fc.record({
  position: fc.nat(120),
  /** The disk operation before which the power fails, unless the save has ended by then. */
  crashAt: fc.nat(15),
  cut: fc.constantFrom("drops", "keeps"),
});

property(
  "the Kafka backend loads its highest snapshot after late saves, trims and power cuts",
  fc.property(fc.array(save), async (saves) => {
    let disk = new FaultyDisk();
    await disk.makeDirectory("/shared");
    let storage = await openDirectory(disk, "/shared");
    await storage.write("1-notes.txt", Uint8Array.of());
    await saveSnapshot(storage, 0, Uint8Array.of(0));
    let highest = 0;
    for (const { position, crashAt, cut } of saves) {
      let operations = 0;
      let restarted: FaultyDisk | undefined;
      disk.before = () => {
        if (operations++ === crashAt) restarted = disk.powerCut(cut);
      };
      await saveSnapshot(storage, position, Uint8Array.of(position)).catch(() => undefined);
      const allowed = [Math.max(highest, position)];
      if (restarted !== undefined) allowed.push(highest);
      disk = restarted ?? disk.powerCut(cut);
      storage = await openDirectory(disk, "/shared");
      await trimSnapshots(storage, highest);
      highest = (await loadSnapshot(storage))?.[0] ?? -1;
      expect(allowed).toContain(highest);
    }
    await trimSnapshots(storage, 121);
    expect(await storage.list()).toEqual(["1-notes.txt"]);
  }),
  { quickRuns: 100 },
);

test.each([
  ["names with a prefix", ["billing/7.snapshot"], Uint8Array.of(7)],
  ["objects instead of names", [{ Key: "7.snapshot" }], Uint8Array.of(7)],
  ["no list", undefined, Uint8Array.of(7)],
  ["no bytes", ["7.snapshot"], undefined],
])("a storage that returns %s does not count as empty", async (_, names, bytes) => {
  const storage = {
    list: async () => names,
    read: async () => bytes,
  } as unknown as SnapshotStorage;
  await expect(loadSnapshot(storage)).rejects.toMatchObject({ code: "TSO_INVALID_OPTION" });
});

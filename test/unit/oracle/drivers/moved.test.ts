import * as fc from "fast-check";
import { expect } from "vitest";
import { MOVED_TO, readMove, writeMove } from "../../../../src/oracle/drivers/moved.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { property } from "../../../support/property.ts";

const path = fc.string({ unit: fc.constantFrom("/", "a", '"', "\\", ", to ", "\n", "ü", "👍") });

property(
  "the record of a move is read as it was written, or refused if a byte has changed",
  fc.property(
    path,
    path,
    fc.nat(),
    fc.integer({ min: 1, max: 255 }),
    async (from, to, at, bits) => {
      const disk = new FaultyDisk();
      await disk.makeDirectory("/old");
      const move = { clusterId: "c".repeat(32), node: 7, from, to };
      await writeMove(disk, "/old", MOVED_TO, move);
      expect(await readMove(disk, "/old", MOVED_TO)).toEqual(move);
      const bytes = disk.bytesOf("/old/MOVED-TO-CLUSTER");
      const place = at % bytes.length;
      bytes[place] = (bytes[place] ?? 0) ^ bits;
      await expect(readMove(disk, "/old", MOVED_TO)).rejects.toThrow("is damaged");
    },
  ),
);

/** The file with new addresses of the members: what a crash leaves, and what is refused. */
import { describe, expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { NodeId } from "../../../../src/lib/base/ids.ts";
import { membersOf } from "../../../../src/paxos/node/member-addresses.ts";
import {
  type NewAddresses,
  newAddressesIn,
  readNewAddresses,
  writeNewAddresses,
} from "../../../../src/paxos/storage/new-addresses.ts";
import { FaultyDisk } from "../../../../src/testing/faulty-disk.ts";
import { isCrash } from "../../../support/disk/crashes.ts";

const DIRECTORY = "/data";
const PATH = `${DIRECTORY}/ADDRESSES`;
const CLUSTER = "c".repeat(32);

const movedTo = (subnet: string): NewAddresses => ({
  clusterId: CLUSTER,
  version: 1,
  list: [1, 2].map((id) => ({ id: id as NodeId, address: `${subnet}.${id}:7000` })),
});
const FIRST = movedTo("10.0.0");
const SECOND = movedTo("10.1.0");

async function diskWith(addresses?: NewAddresses): Promise<FaultyDisk> {
  const disk = new FaultyDisk();
  await disk.makeDirectory(DIRECTORY);
  if (addresses !== undefined) await writeNewAddresses(disk, DIRECTORY, addresses);
  return disk;
}

describe("a process that dies while it writes", () => {
  for (const before of [undefined, FIRST]) {
    test(`leaves the file as it was or as it will be: ${before === undefined ? "none yet" : "an earlier one"}`, async () => {
      const whole = await diskWith(before);
      const from = whole.operations;
      await writeNewAddresses(whole, DIRECTORY, SECOND);
      const found = new Set<NewAddresses | undefined>();
      for (let operation = from + 1; operation <= whole.operations; operation++) {
        for (const end of ["drops", "keeps", "kill"] as const) {
          const disk = await diskWith(before);
          let after = disk;
          disk.before = ({ number }) => {
            if (number === operation) after = end === "kill" ? disk.kill() : disk.powerCut(end);
          };
          const fault = await writeNewAddresses(disk, DIRECTORY, SECOND).catch((error) => error);
          expect(isCrash(fault)).toBe(true);
          const left = await readNewAddresses(after, DIRECTORY);
          expect([before, SECOND]).toContainEqual(left);
          found.add(left?.list[0]?.address === SECOND.list[0]?.address ? SECOND : before);
          await writeNewAddresses(after, DIRECTORY, SECOND); // whatever was left, it can be repeated
          expect(await readNewAddresses(after, DIRECTORY)).toEqual(SECOND);
        }
      }
      expect([...found]).toEqual([before, SECOND]);
    });
  }

  test("once it has returned, a power cut keeps the file", async () => {
    const disk = await diskWith(FIRST);
    await writeNewAddresses(disk, DIRECTORY, SECOND);
    expect(await readNewAddresses(disk.powerCut("drops"), DIRECTORY)).toEqual(SECOND);
  });
});

describe("refuses, and gives a remedy for", () => {
  test("any changed byte", async () => {
    const disk = await diskWith(FIRST);
    const bytes = disk.bytesOf(PATH);
    for (let at = 0; at < bytes.length; at++) {
      bytes[at] = (bytes[at] ?? 0) ^ 1;
      await expect(readNewAddresses(disk, DIRECTORY)).rejects.toThrow(
        `TSO_STORAGE: ${PATH} is damaged: write it again with \`tsoracle set-addresses\``,
      );
      bytes[at] = (bytes[at] ?? 0) ^ 1;
    }
    expect(await readNewAddresses(disk, DIRECTORY)).toEqual(FIRST);
  });

  test("the file of another cluster, and any on a disk that belongs to none", async () => {
    const disk = await diskWith(FIRST);
    expect(await newAddressesIn(CLUSTER, disk, DIRECTORY)).toEqual(FIRST);
    for (const other of ["d".repeat(32), undefined]) {
      await expect(newAddressesIn(other, disk, DIRECTORY)).rejects.toThrow(
        `${PATH} belongs to cluster ${CLUSTER}, but this disk's cluster is ${other ?? "none"}: remove the file`,
      );
    }
  });

  test("a newer format", async () => {
    const disk = await diskWith();
    const file = await disk.create(PATH);
    await file.write(encodeUtf8("tsoracle addresses, format 2, all, checksum 1f3857af\n"), 0);
    await expect(readNewAddresses(disk, DIRECTORY)).rejects.toThrow(/format 2/);
  });
});

test("new addresses replace those of the members until a newer configuration is decided", () => {
  const members = [1, 2, 3].map((id) => ({ id: id as NodeId, address: `old-${id}:1`, prio: id }));
  expect(membersOf({ version: 1, members }, FIRST)).toEqual([
    { id: 1, address: "10.0.0.1:7000", prio: 1 },
    { id: 2, address: "10.0.0.2:7000", prio: 2 },
    { id: 3, address: "old-3:1", prio: 3 },
  ]);
  expect(membersOf({ version: 2, members }, FIRST)).toBe(members);
  expect(membersOf({ version: 1, members }, undefined)).toBe(members);
});

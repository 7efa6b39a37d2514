import { describe, expect, test } from "vitest";
import { type NodeId, slot } from "../../../src/lib/base/ids.ts";
import { createPrng } from "../../../src/lib/base/prng.ts";
import { createEntry, type Entry } from "../../../src/paxos/core/model/entry.ts";
import type { Image, PersistBatch, PersistOp } from "../../../src/paxos/core/model/image.ts";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { genesisOf } from "../../../src/paxos/forming/genesis.ts";
import { type DiskSettings, SimulatedDisk } from "../../../src/testing/cluster/disk.ts";
import { drawSettings, PROFILES } from "../../../src/testing/cluster/settings.ts";
import { SimulatedSnapshots } from "../../../src/testing/cluster/snapshots.ts";
import { encodeCommand, ListMachine } from "../../support/simulators/cluster/machine.ts";

const node = 1 as NodeId;
const storageId = "1".padStart(32, "0");
const genesis = genesisOf([{ id: node, storageId, role: "voter", address: "node-1", prio: 0 }]);
const ballot = { round: 1, prio: 0, node };
const SETTINGS: DiskSettings = {
  writeUs: [10, 20],
  readUs: [5, 9],
  tail: 0,
  tailUs: 0,
  durableAtCut: 0,
};

function disk(settings: Partial<DiskSettings> = {}): SimulatedDisk {
  return new SimulatedDisk(storageId, genesis, { ...SETTINGS, ...settings }, createPrng(1));
}

function entryAfter(previous: Entry | undefined, text: string): Entry {
  const payload = new TextEncoder().encode(text);
  return createEntry({
    slot: slot((previous?.slot ?? 0) + 1),
    origin: ballot,
    kind: "app",
    payload,
    previousChain: previous?.chain ?? 0,
  });
}

function batch(
  seq: number,
  before: Image,
  last: Entry,
  ...ops: readonly PersistOp[]
): PersistBatch {
  const image = {
    ...before,
    promised: ballot,
    accepted: ballot,
    last: last.slot,
    lastOrigin: last.origin,
    lastChain: last.chain,
  };
  return { seq, image, ops };
}

const two = entryAfter(genesis.entries[0], "two");
const three = entryAfter(two, "three");
const other = entryAfter(two, "other");

describe("a simulated disk", () => {
  test("holds what was written, once the write has ended", () => {
    const device = disk();
    const endsAt = device.begin(
      batch(1, device.image, three, { type: "append", entries: [two, three] }),
      1_000,
    );
    expect(endsAt).toBeGreaterThanOrEqual(1_010);
    expect(endsAt).toBeLessThanOrEqual(1_020);
    expect(device.image.last).toBe(1);
    expect(device.end()).toBe(true);
    expect(device.image.last).toBe(3);
    expect(device.read(1, 3, 10_000)).toEqual([two, three]);
    expect(device.read(1, 3, 1)).toEqual([two]);
  });

  test.each([
    [0, 1],
    [1, 2],
  ])(
    "with %i of durability, a power cut leaves all of the write in flight or nothing: slot %i",
    (durableAtCut, last) => {
      const device = disk({ durableAtCut });
      device.begin(batch(1, device.image, two, { type: "append", entries: [two] }), 0);
      expect(device.cutPower()).toBe(durableAtCut === 1);
      expect(device.image.last).toBe(last);
      expect(device.cutPower()).toBe(false);
    },
  );

  test("counts its processes, and returns the log from the last decided entry on", () => {
    const device = disk();
    device.begin(batch(1, device.image, three, { type: "append", entries: [two, three] }), 0);
    device.end();
    const first = device.recover(node);
    expect(first).toMatchObject({ boot: 1, storageId, image: { last: 3 } });
    expect(first.runs.map(({ from }) => from)).toEqual([1, 2]);
    expect(first.tail.at(-1)).toBe(three);
    expect(device.recover(node).boot).toBe(2);
  });

  test("a copy has the same boot count and then changes independently", () => {
    const device = disk();
    device.recover(node);
    const copy = device.copy();
    expect(copy.recover(node, "copied").boot).toBe(1);
    copy.begin(batch(1, copy.image, two, { type: "append", entries: [two] }), 0);
    copy.end();
    expect([copy.image.last, device.image.last]).toEqual([2, 1]);
  });

  test("a snapshot that rots is intact on a copy that was made before", () => {
    const device = disk();
    const { last, lastOrigin: origin, lastChain: chain, configuration } = device.image;
    const id = "5".repeat(32);
    const about = { id, slot: last, origin, chain, configuration, bytes: 4, sha256: "" };
    device.addSnapshot(about, Buffer.from("true"));
    const earlier = device.copy();
    expect(device.rotSnapshot("flip")).toBe(true);
    expect(device.snapshotBytes(id)).not.toEqual(earlier.snapshotBytes(id));
    expect(earlier.snapshotBytes(id)).toEqual(Buffer.from("true"));
  });

  test("a stall delays a write, and a failing write reports its failure", () => {
    const device = disk();
    device.stalledUntil = 5_000;
    expect(
      device.begin(batch(1, device.image, two, { type: "append", entries: [two] }), 0),
    ).toBeGreaterThan(5_000);
    device.failing = true;
    expect(device.end()).toBe(false);
    expect([1, 2]).toContain(device.image.last);
  });

  test.each<[string, readonly PersistOp[], Entry]>([
    ["a gap", [{ type: "append", entries: [three] }], three],
    ["a chain that breaks", [{ type: "append", entries: [two, { ...other, chain: 1 }] }], other],
    ["a truncation of what is decided", [{ type: "truncate", from: slot(1), last: slot(1) }], two],
    [
      "a truncation that does not know the end",
      [{ type: "truncate", from: slot(2), last: slot(5) }],
      two,
    ],
    ["an image of another log", [{ type: "append", entries: [two] }], three],
  ])("refuses %s", (_, ops, last) => {
    const device = disk();
    device.begin(batch(1, device.image, last, ...ops), 0);
    expect(() => device.end()).toThrow(/^disk: /);
  });

  test("takes one write at a time", () => {
    const device = disk();
    device.begin(batch(1, device.image, two, { type: "append", entries: [two] }), 0);
    expect(() => device.begin(batch(2, device.image, two), 0)).toThrow(/one write is in flight/);
  });

  test("truncates what is not decided, and continues from there", () => {
    const device = disk();
    device.begin(batch(1, device.image, three, { type: "append", entries: [two, three] }), 0);
    device.end();
    device.begin(
      batch(
        2,
        device.image,
        other,
        { type: "truncate", from: slot(3), last: slot(3) },
        { type: "append", entries: [other] },
      ),
      0,
    );
    device.end();
    expect(device.entry(slot(3))).toBe(other);
  });
});

describe("a download of the only snapshot on a simulated disk", () => {
  const { last, lastOrigin: origin, lastChain: chain, configuration } = genesis.image;
  const id = "5".repeat(32);
  const meta = { id, slot: last, origin, chain, configuration, bytes: 4, sha256: "" };

  function compactedDisk(): SimulatedDisk {
    const device = disk();
    device.addSnapshot(meta, Buffer.from("true"));
    const image = {
      ...device.image,
      compactedThrough: last,
      compactedOrigin: origin,
      compactedChain: chain,
    };
    device.begin({ seq: 1, image, ops: [] }, 0);
    device.end();
    return device;
  }

  function download(device: SimulatedDisk): SimulatedSnapshots {
    const work = new SimulatedSnapshots(device, new ListMachine(), createPrng(1));
    work.carryOut({ type: "stage", meta });
    return work;
  }

  test("replaces a copy that the start could not use, and can then be abandoned", () => {
    const device = compactedDisk();
    device.rotSnapshot("unreadable");
    expect(device.recover(node).snapshot).toBeUndefined();
    const work = download(device);
    expect(device.snapshots).toEqual([]);
    expect(() => work.carryOut({ type: "drop", id })).not.toThrow();
  });

  function loadDamaged(device: SimulatedDisk): void {
    device.rotSnapshot("flip");
    const work = new SimulatedSnapshots(device, new ListMachine(), createPrng(1));
    work.carryOut({ type: "restore", meta });
  }

  test("is deleted if it is damaged before a process without a state has loaded it", () => {
    const device = compactedDisk();
    device.loseSnapshots();
    device.recover(node);
    device.addSnapshot(meta, Buffer.from("true"));
    // A write finds that the log is covered again.
    device.begin({ seq: 2, image: device.image, ops: [] }, 0);
    device.end();
    loadDamaged(device);
    expect(device.snapshots).toEqual([]);
    expect(() => download(device)).not.toThrow();
  });

  test("must not be deleted as damaged if the process has started from that copy", () => {
    const device = compactedDisk();
    expect(device.recover(node).snapshot).toBe(meta);
    expect(() => loadDamaged(device)).toThrow(/only if a snapshot on this disk covers it/);
  });

  test("is a violation if the process has started from that copy", () => {
    const device = compactedDisk();
    expect(device.recover(node).snapshot).toBe(meta);
    expect(() => download(device)).toThrow(/only if a snapshot on this disk covers it/);
  });
});

test("the machine's hash depends on the order of commands, and its lists hold the written values", () => {
  const run = (...values: readonly number[]): ListMachine => {
    const machine = new ListMachine();
    const at = { slot: slot(1), epoch: 0n as never, earlier: [] };
    for (const value of values) {
      machine.apply(
        encodeCommand({ type: value === 3 ? "write" : "append", key: 1, value, padding: value }),
        at,
      );
    }
    return machine;
  };
  expect(run(1, 2).hash).not.toBe(run(2, 1).hash);
  expect(run(1, 2).hash).toBe(run(1, 2).hash);
  expect(run(1, 2).read(1)).toEqual([1, 2]);
  expect(run(1, 3, 2).read(1)).toEqual([3, 2]);
  expect(run().read(1)).toEqual([]);
});

test.each(PROFILES)("every seed of profile %s draws settings that the core takes", (profile) => {
  for (let seed = 0; seed < 500; seed++) {
    const { core, nodes, ticksUs, prios } = drawSettings(seed, profile);
    expect(() => resolveCoreOptions(core)).not.toThrow();
    expect([ticksUs.length, prios.length]).toEqual([nodes, nodes]);
  }
});

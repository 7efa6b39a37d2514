/**
 * Snapshots that are damaged, do not fit, or take long to build: the node and its cluster continue
 * (S1, S3 to S5).
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { Prepared, RestoreSink } from "../../../../src/log.ts";
import { ListMachine, type LogLine, NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

/** A snapshot every ten entries, in small pieces, and no cache for peers that are behind. */
const core = {
  snapshotEntries: 10,
  snapshotChunkBytes: 64,
  snapshotWindowBytes: 256,
  cacheBytes: 0,
} as const;

/** Flips one bit of the newest snapshot of a node. */
function flipBit(id: number, file = "data"): void {
  const newest = world.running(id).storage.snapshots().at(-1);
  const bytes = world.disk(id).bytesOf(`/data/snapshots/${newest?.id}.${file}`);
  const at = bytes.length >> 1;
  bytes[at] = (bytes[at] ?? 0) ^ 1;
}

function failReads(id: number): void {
  world.disk(id).before = ({ name, path }) => {
    if (name === "readPart" && path.startsWith("/data/snapshots/")) {
      throw Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });
    }
  };
}

function linesOf(id: number, event: string): readonly LogLine[] {
  return world.lines.filter((line) => line.node === id && line["event"] === event);
}

/**
 * Three nodes, one of them away for so long that it needs a snapshot.
 * @returns who leads, who is away, and the third: the peer that a node prefers to pull from
 */
async function oneAway(
  entries = 60,
  options: Parameters<NodeWorld["start"]>[1] = { core },
): Promise<{ readonly leader: number; readonly away: number; readonly source: number }> {
  for (const id of world.ids) await world.start(id, options);
  await world.apply("first");
  const leader = (await world.leader()).node.node;
  const [away = 0, source = 0] = world.ids.filter((id) => id !== leader);
  world.crash(away);
  for (let each = 1; each <= entries; each++) await world.apply(`command ${each}`);
  await world.pass(2_000);
  return { leader, away, source };
}

describe("a node that was away, while the peer that it pulls from has a damaged snapshot (S1, S5)", () => {
  test.each([
    ["one bit has flipped", flipBit],
    ["the disk cannot read it", failReads],
  ])("gets a good one from another peer: %s", async (_, damage) => {
    const { away, source } = await oneAway();
    const damaged = world.running(source).storage.snapshots().at(-1)?.id;
    damage(source);
    const { machine } = await world.start(away, { core });
    const began = world.timers.now();
    await world.until("it has caught up", () => machine.commands.length === 61);
    expect(world.timers.now() - began).toBeLessThan(5_000);
    await world.until("the source has a new one", () => {
      const newest = world.running(source).node.status().snapshot;
      const stored = world.running(source).storage.snapshots();
      return newest !== undefined && stored.every(({ id }) => id !== damaged);
    });
    expect(linesOf(source, "snapshot-damaged")).toHaveLength(1);
  });

  test("gets a good one from another peer: the disk does not answer", async () => {
    const { away, source } = await oneAway();
    let answer = (): void => undefined;
    const stalled = new Promise<void>((resolve) => {
      answer = resolve;
    });
    world.disk(source).before = ({ name, path }) =>
      name === "readPart" && path.startsWith("/data/snapshots/") ? stalled : undefined;
    const { machine } = await world.start(away, { core });
    await world.until("it has caught up", () => machine.commands.length === 61);
    answer();
  });

  test("gets a new one from that very peer, if there is no other", async () => {
    const { leader, away, source } = await oneAway();
    flipBit(source);
    world.crash(leader);
    const { machine } = await world.start(away, { core });
    await world.apply("without the old leader");
    await world.until("it has caught up", () => machine.commands.length === 62);

    // The natural reaction to the earlier failure: its state must not have been in memory alone.
    await world.running(source).node.close();
    world.forget(source);
    const again = await world.start(source, { core });
    await world.until("it has its state again", () => again.machine.commands.length === 62);
    expect(linesOf(source, "snapshot-unreadable")).toEqual([]);
  });
});

describe("a cluster of one whose newest snapshot is damaged (S4)", () => {
  test.each([
    ["data", 1],
    ["meta", 0],
  ])("starts from the one before it, and applies the log after that (.%s)", async (file, lines) => {
    world = new NodeWorld(1);
    await world.start(1, { core, init: true });
    for (let each = 1; each <= 60; each++) await world.apply(`command ${each}`);
    await world.pass(2_000);
    const commands = [...world.running(1).machine.commands];
    expect(world.running(1).storage.snapshots()).toHaveLength(2);
    flipBit(1, file);
    await world.running(1).node.close();
    world.forget(1);

    const { machine } = await world.start(1, { core });
    await world.until("it has its state", () => machine.commands.length === commands.length);
    expect(machine.commands).toEqual(commands);
    expect(linesOf(1, "snapshot-unreadable")).toHaveLength(lines);
    for (let each = 1; each <= 30; each++) await world.apply(`later ${each}`);
    await world.until(
      "there are two again",
      () => world.running(1).storage.snapshots().length === 2,
    );
  });
});

describe("a state machine that is slow to restore a snapshot", () => {
  class Slow extends ListMachine {
    readonly #finish: (build: () => Prepared | Promise<Prepared>) => Promise<Prepared>;
    constructor(finish: (build: () => Prepared | Promise<Prepared>) => Promise<Prepared>) {
      super();
      this.#finish = finish;
    }
    override stage(): RestoreSink {
      const sink = super.stage();
      return { ...sink, finish: () => this.#finish(() => sink.finish()) };
    }
  }

  test("pulls it once: its source keeps the log that it needs next (S1)", async () => {
    const slow = { ...core, snapshotEntries: 40, snapshotChunkBytes: 65_536 } as const;
    const options = { core: { ...slow, snapshotWindowBytes: 262_144 } };
    const { away } = await oneAway(120, options);
    const machine = new Slow(async (build) => {
      await new Promise<void>((resolve) => world.timers.after(15_000, resolve));
      return build();
    });
    await world.start(away, { ...options, machine });
    let applied = 121;
    for (; applied < 321; applied++) {
      await world.apply(`concurrent ${applied}`);
      await world.pass(100);
    }
    await world.until("it has caught up", () => machine.commands.length === applied);
    expect(linesOf(away, "snapshot-received")).toHaveLength(1);
  });

  test("does not keep its node from closing, if it never ends", async () => {
    const { away } = await oneAway();
    let isBuilding = false;
    const stalls = (): Slow =>
      new Slow(() => {
        isBuilding = true;
        return new Promise(() => undefined);
      });
    const { node } = await world.start(away, { core, machine: stalls() });
    await world.until("it builds", () => isBuilding);
    await node.close();
    world.forget(away);

    // the same with a snapshot of its own, at a start
    const leader = (await world.leader()).node.node;
    const other = world.ids.find((id) => id !== leader && id !== away) ?? 0;
    await world.running(other).node.close();
    isBuilding = false;
    const again = await world.start(other, { core, machine: stalls() });
    await world.until("it builds", () => isBuilding);
    await again.node.close();
    world.forget(other);
  });
});

describe("a disk without room for a snapshot", () => {
  test("is named in the status, and in the log once a minute", async () => {
    const diskRoom = { lowBytes: 600_000, noneBytes: 500_000 };
    const options = { core: { snapshotEntries: 10, cacheBytes: 0 }, diskRoom };
    for (const id of world.ids) await world.start(id, options);
    await world.apply("first");
    const leader = (await world.leader()).node.node;
    const id = world.ids.find((each) => each !== leader) ?? 0;
    world.crash(id);
    for (let each = 0; each < 60; each++) await world.apply("x".repeat(10_000) + each);
    const disk = world.disk(id);
    // enough by rule F6, but not for a state of 600 kB
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    disk.capacityBytes -= (await disk.freeBytes("/data")) - 1_050_000;
    const { node, machine } = await world.start(id, options);
    await world.pass(50_000);
    expect(linesOf(id, "snapshot-no-room")).toHaveLength(1);
    expect(node.status().diskRoom).toBe("enough");
    expect(node.status().problems).toEqual([
      expect.stringMatching(
        /^the disk has no room for a snapshot of \d+ bytes: \d+ are free, and 500000 are reserved for the log$/,
      ),
    ]);
    disk.capacityBytes = Number.POSITIVE_INFINITY;
    await world.until("it has caught up", () => machine.commands.length === 61);
    expect(node.status().problems).toEqual([]);
  });

  test("keeps one snapshot instead of two, rather than take no new one (S4)", async () => {
    world = new NodeWorld(1);
    const options = { core, init: true, diskRoom: { lowBytes: 0, noneBytes: 0 } };
    const { storage, node } = await world.start(1, options);
    const slots = (): readonly number[] => storage.snapshots().map(({ slot }) => slot);
    await world.apply("x".repeat(2_000_000));
    // taking one leaves the processor to others, and no entry may arrive during it
    const isIdle = (): boolean => node.status().work.length === 0;
    while (slots().length < 2) {
      await world.apply("y".repeat(30_000));
      await world.until("no snapshot is being taken", isIdle);
    }
    await world.pass(1_000);
    const disk = world.disk(1);
    const [, newest = 0] = slots();
    const bytes = storage.snapshots()[1]?.bytes ?? 0;
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    // enough for the log that leads to the next snapshot, but not for that one too
    disk.capacityBytes -= (await disk.freeBytes("/data")) - (bytes + 500_000);
    // Each is proposed once, whatever its outcome: more log would lead to a fourth snapshot.
    const entry = new TextEncoder().encode("z".repeat(30_000));
    for (let each = 0; each < 30; each++) await (await world.leader()).node.propose(entry);
    await world.until("another is taken", () => (slots().at(-1) ?? 0) > newest);
    expect(node.status()).toMatchObject({ lastFault: undefined, problems: [] });
  });
});

/**
 * Nodes that take snapshots, compact their logs, and send each other snapshots.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { SnapshotMap } from "../../../../src/lib/base/collections/snapshot-map.ts";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { OracleError } from "../../../../src/lib/base/errors.ts";
import type { RestoreSink, SnapshotView } from "../../../../src/log.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import { ListMachine, NodeWorld, type RunningNode } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

/**
 * A snapshot every ten entries, in pieces of a few commands, and no cache for peers that are
 * behind.
 */
const SMALL = {
  snapshotEntries: 10,
  snapshotBytes: 100_000,
  snapshotChunkBytes: 64,
  snapshotWindowBytes: 256,
  cacheBytes: 0,
} as const;

async function startAll(core: PaxosNodeOptions["core"] = SMALL): Promise<void> {
  for (const id of world.ids) await world.start(id, { core });
}

async function applyMany(count: number, name = "command"): Promise<void> {
  for (let each = 1; each <= count; each++) await world.apply(`${name} ${each}`);
}

function isSame(a: RunningNode, b: RunningNode): boolean {
  return JSON.stringify(a.machine.commands) === JSON.stringify(b.machine.commands);
}

function snapshotFiles(id: number): Promise<readonly string[]> {
  return world.disk(id).list("/data/snapshots");
}

/** Any node but the leader. */
async function follower(): Promise<RunningNode> {
  const { node } = await world.leader();
  return world.running(world.ids.find((id) => id !== node.node) ?? 0);
}

describe("the log is compacted", () => {
  test("as snapshots are taken: the newest two are kept, and the log since the older one (S4)", async () => {
    await startAll();
    await applyMany(100);
    await world.until("all have compacted", () =>
      world.ids.every((id) => (world.running(id).node.status().compactedThrough ?? 0) > 70),
    );
    for (const id of world.ids) {
      const { last = 0, compactedThrough = 0, snapshot } = world.running(id).node.status();
      expect(last - compactedThrough).toBeLessThan(35);
      expect(snapshot?.slot).toBeGreaterThan(compactedThrough);
      await world.until(
        "only two snapshots are left",
        () => world.running(id).storage.snapshots().length === 2,
      );
      expect(world.running(id).storage.snapshots()[0]?.slot).toBe(compactedThrough);
      // a dropped snapshot leaves the list before its files are deleted
      for (let ms = 0; ms < 1_000 && (await snapshotFiles(id)).length > 4; ms++) {
        await world.pass(1);
      }
      expect(await snapshotFiles(id)).toHaveLength(4);
    }
  });

  test("and a restarted node loads the snapshot and applies the entries after it", async () => {
    world = new NodeWorld(1);
    await world.start(1, { core: SMALL, init: true });
    await applyMany(47);
    const commands = [...world.running(1).machine.commands];
    for (let start = 0; start < 3; start++) {
      world.crash(1);
      await world.start(1, { core: SMALL });
      await world.until(
        "it has all",
        () => world.running(1).machine.commands.length === commands.length,
      );
      expect(world.running(1).machine.commands).toEqual(commands);
    }
    await world.apply("one more");
    expect(world.running(1).machine.commands.at(-1)).toBe("one more");
  });

  test("only after the log has grown by a quarter of the last snapshot", async () => {
    world = new NodeWorld(1);
    await world.start(1, { core: { ...SMALL, snapshotEntries: 2 }, init: true });
    await world.apply("x".repeat(4_000));
    await world.apply("second");
    await world.until(
      "one is there",
      () => (world.running(1).node.status().snapshot?.bytes ?? 0) > 4_000,
    );
    const { snapshot } = world.running(1).node.status();
    await applyMany(10, "short");
    await world.pass(100);
    expect(world.running(1).node.status().snapshot).toEqual(snapshot);
    await applyMany(20, "short");
    await world.until(
      "another is there",
      () => world.running(1).node.status().snapshot?.slot !== snapshot?.slot,
    );
  });
});

describe("a node that was away while the log was compacted", () => {
  test("receives a snapshot and the entries after it, while the others continue", async () => {
    await startAll();
    await applyMany(20);
    const { node } = await follower();
    const id = node.node;
    world.crash(id);
    await applyMany(150, "later");
    const { machine } = await world.start(id, { core: SMALL });
    await applyMany(30, "meanwhile");
    await world.until("it has caught up", () => machine.commands.length === 200);
    for (const other of world.ids) {
      await world.until("all are alike", () => isSame(world.running(other), world.running(id)));
    }
    const said = world.lines.filter((line) => line.node === id).map(({ text }) => text);
    expect(said).toContain("receiving a snapshot from a peer");
    expect(said).toContain("a snapshot was installed");
  });

  test("shows the transfer in the status of both nodes, with bytes and percent", async () => {
    world = new NodeWorld(3, 3);
    await startAll({ ...SMALL, snapshotChunkBytes: 16, snapshotWindowBytes: 16 });
    await applyMany(20);
    const { node } = await follower();
    world.crash(node.node);
    await applyMany(60, "later");
    await world.start(node.node, {
      core: { ...SMALL, snapshotChunkBytes: 16, snapshotWindowBytes: 16 },
    });
    const receiving = await world.until("it pulls", () =>
      world
        .running(node.node)
        .node.status()
        .work.find(({ type, bytes }) => type === "receiving" && bytes > 100),
    );
    expect(receiving.percent).toBe(Math.floor((100 * receiving.bytes) / (receiving.of ?? 0)));
    const source = world.running(receiving.peer ?? 0).node.status().work;
    expect(source).toMatchObject([
      { type: "sending", peer: node.node, slot: receiving.slot, of: receiving.of },
    ]);
    await world.until("it is over", () => world.running(node.node).machine.commands.length === 80);
    await world.until("no status shows it any more", () =>
      world.ids.every((id) => world.running(id).node.status().work.length === 0),
    );
  });

  test("is not shown as loading it once it is installed, although the source still keeps it", async () => {
    const core = { ...SMALL, snapshotTicks: 1_000_000 };
    await startAll(core);
    await applyMany(20);
    const { node } = await follower();
    world.crash(node.node);
    await applyMany(60, "later");
    await world.start(node.node, { core });
    const listWork = () => world.ids.flatMap((id) => world.running(id).node.status().work);
    await world.until("a peer sends", () => listWork().some(({ type }) => type === "sending"));
    await world.until("it is over", () => world.running(node.node).machine.commands.length === 80);
    await world.until("all know that", () =>
      world.ids
        .flatMap((id) => world.running(id).node.status().peers)
        .every(({ lag }) => lag === 0),
    );
    expect(listWork().filter(({ type }) => type === "sending")).toEqual([]);
  });

  test("asks another node when the sender dies, and begins again", async () => {
    const core = { ...SMALL, snapshotChunkBytes: 16, snapshotWindowBytes: 16, snapshotTicks: 100 };
    world = new NodeWorld(5, 3);
    await startAll(core);
    await applyMany(10);
    const { node } = await follower();
    world.crash(node.node);
    await applyMany(40, "later");
    await world.start(node.node, { core });
    const { peer = 0 } = await world.until("it pulls", () =>
      world
        .running(node.node)
        .node.status()
        .work.find(({ bytes }) => bytes > 100),
    );
    world.crash(peer);
    await world.until(
      "it has caught up",
      () => world.running(node.node).machine.commands.length === 50,
    );
    expect(
      world.lines.filter(
        (line) => line.node === node.node && line.text === "receiving a snapshot from a peer",
      ).length,
    ).toBeGreaterThan(1);
  });

  test("may crash at any moment of the transfer, and still receives the snapshot", async () => {
    await startAll();
    await applyMany(20);
    const { node } = await follower();
    const id = node.node;
    world.crash(id);
    await applyMany(40, "later");
    let operations = 0;
    for (let dies = 1; dies < 60; dies++) {
      const disk = world.disk(id);
      const begun = disk.operations;
      const { machine, node: again } = await world.start(id, { core: SMALL });
      let isDead = false;
      disk.before = ({ number }) => {
        if (number < begun + dies * 3 || isDead) return;
        isDead = true;
        void world.expectFailure(again);
        disk.kill();
      };
      await world.until("it died, or is whole", () => isDead || machine.commands.length >= 60);
      operations = Math.max(operations, disk.operations - begun);
      disk.before = undefined;
      if (isDead) world.crash(id);
      else break;
    }
    if (!world.isRunning(id)) await world.start(id, { core: SMALL });
    await world.until("it has caught up", () => world.running(id).machine.commands.length === 60);
    expect(isSame(world.running(id), await world.leader())).toBe(true);
  });
});

describe("a snapshot that cannot be read", () => {
  async function damage(id: number): Promise<void> {
    for (const name of await snapshotFiles(id)) {
      if (!name.endsWith(".data")) continue;
      const bytes = world.disk(id).bytesOf(`/data/snapshots/${name}`);
      const at = Math.floor(bytes.length / 2);
      bytes[at] = (bytes[at] ?? 0) ^ 1;
    }
  }

  test("does not keep a node from voting: it receives another before it applies anything", async () => {
    await startAll();
    await applyMany(60);
    const { node } = await follower();
    world.crash(node.node, "keeps");
    await damage(node.node);
    const { machine } = await world.start(node.node, { core: SMALL });
    await world.until("it has another", () => machine.commands.length === 60);
    const lines = world.lines
      .filter((line) => line.node === node.node && line.level === "error")
      .map(({ text }) => text);
    expect(lines.slice(0, 2)).toEqual(Array(2).fill("a snapshot cannot be read"));
    expect(lines[2]).toMatch(
      /no snapshot of the earlier state can be read: this node votes, but applies nothing until a peer has sent it a snapshot$/,
    );
    await world.apply("and on");
  });

  // Found by seed 102183 of the simulator, profile crash-storm.
  test("is replaced by a new one, if the peers' snapshots end before this log begins", async () => {
    for (const id of world.ids) {
      await world.start(id, { core: { ...SMALL, snapshotEntries: id === 3 ? 10 : 45 } });
    }
    await applyMany(80);
    await world.until(
      "its log begins after the others' snapshots end",
      () => (world.running(3).node.status().compactedThrough ?? 0) > 50,
    );
    world.crash(3, "keeps");
    await damage(3);
    const { machine } = await world.start(3, { core: SMALL });
    await world.until("it has another", () => machine.commands.length === 80);
  });

  test("stops the only node of a cluster, and leaves its files unchanged", async () => {
    world = new NodeWorld(1);
    await world.start(1, { core: SMALL, init: true });
    await applyMany(60);
    await world.until(
      "older ones are gone, and no other is on its way, which a start would remove",
      () =>
        world.running(1).storage.snapshots().length === 2 &&
        world.running(1).node.status().work.length === 0,
    );
    world.crash(1, "keeps");
    await damage(1);
    const before = await snapshotFiles(1);
    const { node } = await world.start(1, { core: SMALL });
    await expect(world.expectFailure(node)).rejects.toThrow(
      /TSO_STORAGE: the log begins after entry \d+, and no snapshot .* this is the only node, so restore its directory from a copy/,
    );
    await expect(node.close()).resolves.toBeUndefined();
    world.forget(1);
    expect(await snapshotFiles(1)).toEqual(before);
  });
});

describe("a snapshot that the disk cannot store", () => {
  test("is given up: the log continues, and another is taken when there is room", async () => {
    world = new NodeWorld(1);
    const diskRoom = { lowBytes: 2_000, noneBytes: 1_000 };
    await world.start(1, { core: { ...SMALL, snapshotTicks: 20 }, init: true, diskRoom });
    await applyMany(15);
    await world.until("the first is there", () => world.running(1).node.status().snapshot);
    const { snapshot } = world.running(1).node.status();
    const disk = world.disk(1);
    disk.before = ({ name, path }) => {
      if (name === "write" && path.startsWith("/data/snapshots")) {
        throw Object.assign(new Error("EIO"), { code: "EIO" });
      }
    };
    await applyMany(30, "more");
    await world.until("the failure is logged", () =>
      world.lines.some(
        ({ text }) => text === "cannot write a snapshot; the log continues without it",
      ),
    );
    expect(world.running(1).node.status()).toMatchObject({ snapshot, lastFault: undefined });
    disk.before = undefined;
    await world.until(
      "another is there",
      () => (world.running(1).node.status().snapshot?.slot ?? 0) > 40,
    );
    expect(await snapshotFiles(1)).toHaveLength(4);
  });
});

describe("a snapshot from a peer", () => {
  test("that does not fit on the disk is asked for again only after a while", async () => {
    const core = { ...SMALL, snapshotTicks: 100 };
    await startAll(core);
    await applyMany(20);
    const { node } = await follower();
    const id = node.node;
    world.crash(id);
    await applyMany(150, "later");
    const limit = 1_000_000;
    const diskRoom = { lowBytes: limit, noneBytes: limit };
    const disk = world.disk(id);
    // room for the log, but not for the snapshot and `noneBytes`
    let freeBytes = limit + 100;
    let asked = 0;
    disk.freeBytes = async () => {
      asked += 1;
      return freeBytes;
    };
    const { node: again, machine } = await world.start(id, { core, diskRoom });
    await world.until("it is refused", () => again.status().problems.length > 0);
    asked = 0;
    await world.pass(10_000);
    // once a second by itself, and once a second for the snapshot
    expect(asked).toBeGreaterThan(15);
    expect(asked).toBeLessThan(25);
    freeBytes = 2 * limit;
    await world.until("it has caught up", () => machine.commands.length === 170);
  });

  /**
   * Starts a node that is away for long, and stops the write of the snapshot that it then pulls.
   */
  async function pulling(
    stops: "write" | "datasync",
  ): Promise<{ readonly id: number; readonly open: ReadonlySet<string> }> {
    await startAll();
    await applyMany(20);
    const { node } = await follower();
    const id = node.node;
    world.crash(id);
    await applyMany(60, "later");
    const open = new Set<string>();
    let isStopped = false;
    world.disk(id).before = ({ name, path }) => {
      if (!path.endsWith(".data")) return;
      if (name === "create") open.add(path);
      if (name === "close") open.delete(path);
      if (name !== stops) return;
      isStopped = true;
      if (name === "datasync") throw Object.assign(new Error("EIO"), { code: "EIO" });
    };
    await world.start(id, { core: SMALL });
    await world.until("it receives one", () => isStopped);
    return { id, open };
  }

  test.each(["write", "datasync"] as const)(
    "leaves no file open when the node is closed before it is complete (%s)",
    async (stops) => {
      const { id, open } = await pulling(stops);
      await world.running(id).node.close();
      world.forget(id);
      expect([...open]).toEqual([]);
    },
  );
});

describe("a state machine whose snapshots fail stops its node, with the reason", () => {
  class Failing extends ListMachine {
    readonly #view: () => SnapshotView;
    constructor(view: () => SnapshotView) {
      super();
      this.#view = view;
    }
    override capture(): SnapshotView {
      return this.#view();
    }
  }
  let released = false;
  test.each<[string, () => SnapshotView, RegExp]>([
    [
      "capture throws",
      () => {
        throw new Error("the capture has a bug");
      },
      /the capture has a bug/,
    ],
    [
      "its chunks throw",
      () => ({
        *chunks() {
          yield encodeUtf8("one");
          throw new Error("the chunks have a bug");
        },
        release: () => {
          released = true;
        },
      }),
      /the chunks have a bug/,
    ],
    [
      "a chunk is too long",
      () => ({
        chunks: () => [new Uint8Array(16 * 1024 * 1024 + 1)],
        release: () => {
          released = true;
        },
      }),
      /TSO_INVALID_ARGUMENT: a chunk of the state machine's snapshot has 16777217 bytes, but the limit is 16777216/,
    ],
  ])("%s", async (_, view, reason) => {
    world = new NodeWorld(1);
    const { node } = await world.start(1, { core: SMALL, init: true, machine: new Failing(view) });
    await world.leader();
    for (let each = 0; each < 9; each++) void node.propose(encodeUtf8("command"));
    await expect(world.expectFailure(node)).rejects.toThrow(reason);
    await node.close();
    world.forget(1);
    expect(released, "the captured state is released").toBe(
      reason.source !== "the capture has a bug",
    );
    released = false;
  });

  // Errors of the state machine must not be taken for errors of the disk, whatever their code: the
  // node would ask its peers for the snapshot again and again.
  class Refusing extends ListMachine {
    override stage(): RestoreSink {
      return {
        ...super.stage(),
        write: () => {
          throw new OracleError("TSO_WRONG_FORMAT", "a state of a later release");
        },
      };
    }
  }

  test("it refuses a snapshot from a peer", async () => {
    await startAll();
    await applyMany(3); // it has no snapshot of its own
    const { node } = await follower();
    world.crash(node.node);
    await applyMany(60, "later");
    const again = await world.start(node.node, { core: SMALL, machine: new Refusing() });
    await expect(world.expectFailure(again.node)).rejects.toThrow(
      "TSO_WRONG_FORMAT: a state of a later release",
    );
    await again.node.close();
    world.forget(node.node);
  });

  test("it refuses its own snapshot", async () => {
    world = new NodeWorld(1);
    await world.start(1, { core: SMALL, init: true });
    await applyMany(30);
    world.crash(1);
    const { node } = await world.start(1, { core: SMALL, machine: new Refusing() });
    await expect(world.expectFailure(node)).rejects.toThrow(
      "TSO_WRONG_FORMAT: a state of a later release",
    );
    await node.close();
    world.forget(1);
  });
});

test("a state machine whose snapshot stalls delays neither its node nor `close()`", async () => {
  let released = false;
  class Stalling extends ListMachine {
    override capture(): SnapshotView {
      return {
        async *chunks() {
          yield encodeUtf8("one");
          await new Promise(() => undefined);
        },
        release: () => {
          released = true;
        },
      };
    }
  }
  world = new NodeWorld(1);
  const { node } = await world.start(1, { core: SMALL, init: true, machine: new Stalling() });
  await world.leader();
  for (let each = 0; each < 40; each++) {
    expect(await node.propose(encodeUtf8("command"))).toMatchObject({ type: "applied" });
  }
  expect(node.status()).toMatchObject({ snapshot: undefined, work: [{ type: "taking" }] });
  await node.close();
  world.forget(1);
  expect(released).toBe(true);
});

test("a state machine that reads its frozen view after `close()` has released it fails nothing", async () => {
  const resumed = Promise.withResolvers<void>();
  const refused = Promise.withResolvers<unknown>();
  class Slow extends ListMachine {
    override capture(): SnapshotView {
      const frozen = new SnapshotMap<string, number>().set("a", 1).set("b", 2).freeze();
      return {
        async *chunks() {
          try {
            await resumed.promise;
            for (const [key] of frozen) yield encodeUtf8(key);
          } catch (error) {
            refused.resolve(error);
            throw error;
          }
        },
        release: () => frozen.release(),
      };
    }
  }
  world = new NodeWorld(1);
  const { node } = await world.start(1, { core: SMALL, init: true, machine: new Slow() });
  await world.leader();
  for (let each = 0; each < 40; each++) await node.propose(encodeUtf8("command"));
  await node.close();
  world.forget(1);
  resumed.resolve();
  expect(await refused.promise).toMatchObject({ code: "TSO_CLOSED" });
  expect(world.lines.filter(({ level }) => level === "error")).toEqual([]);
});

test("a node that is closed while it writes a snapshot frees its directory only after the last write", async () => {
  world = new NodeWorld(1);
  const { node } = await world.start(1, { core: SMALL, init: true });
  const disk = world.disk(1);
  let isHeld = false;
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  disk.before = async ({ name, path }) => {
    if (name !== "write" || !path.startsWith("/data/snapshots")) return;
    isHeld = true;
    await held;
  };
  await applyMany(12);
  await world.until("it is being written", () => isHeld);
  let closed = false;
  const closing = node.close().then(() => {
    closed = true;
  });
  await world.pass(1_000);
  expect(closed).toBe(false);
  release();
  await closing;
  world.forget(1);
  const { operations } = disk;
  await new Promise((resolve) => setTimeout(resolve, 20));
  expect(disk.operations).toBe(operations);
  expect(await snapshotFiles(1), "nothing of it is left").toEqual([]);
});

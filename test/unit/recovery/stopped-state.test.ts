/** The state of the oracle, read from the disk of a stopped node. */
import { afterEach, describe, expect, test } from "vitest";
import { channel } from "../../../src/envelope/channel.ts";
import { envelope } from "../../../src/envelope/envelope.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { type Slot, slot } from "../../../src/lib/base/ids.ts";
import type { StateMachine } from "../../../src/log.ts";
import { takeBlocks } from "../../../src/oracle/blocks.ts";
import { commandCodec } from "../../../src/oracle/rules/codec.ts";
import { DEFAULT_LIMITS } from "../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../src/oracle/rules/machine.ts";
import type { PaxosNode } from "../../../src/paxos/node/node.ts";
import type { StoppedLog } from "../../../src/paxos/storage/log-storage.ts";
import { loneVoter } from "../../../src/paxos/storage/offline/lone-voter.ts";
import { withStoppedWal } from "../../../src/paxos/storage/offline/stopped-wal.ts";
import { openWal } from "../../../src/paxos/storage/wal.ts";
import {
  readStoppedState,
  type StoppedState,
  type StoppedStateOptions,
} from "../../../src/recovery/state/stopped-node.ts";
import type { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { ListMachine, NodeWorld } from "../../support/paxos/node-world.ts";

let world: NodeWorld;
afterEach(() => world.end());

/** By entry, what every node's machine holds after it. */
const contents = new Map<Slot, readonly unknown[]>();

/** An oracle that notes its state after each entry. */
function noting(): StateMachine {
  const oracle = new OracleMachine();
  const machine = envelope({ oracle });
  return {
    channels: machine.channels,
    apply: (command, at) => {
      const result = machine.apply(command, at);
      contents.set(at.slot, [...oracle.state.capture()]);
      return result;
    },
    capture: () => machine.capture(),
    stage: () => machine.stage(),
  };
}

async function start(id: number, snapshotEntries: number): Promise<void> {
  const core = { snapshotEntries, snapshotBytes: 2 ** 30 };
  await world.start(id, { machine: noting(), core });
}

async function startOracles(nodes: number, snapshotEntries: number): Promise<void> {
  contents.clear();
  world = new NodeWorld(nodes);
  for (const id of world.ids) await start(id, snapshotEntries);
  await takeOver();
}

/** Without it an oracle grants nothing. */
async function takeOver(): Promise<void> {
  const { node } = await world.leader();
  const { epoch } = node.status();
  if (epoch === undefined) throw new Error("it leads no more");
  const timing = { now: 1_000, failoverAdvanceMs: 1_000, maxClockJumpMs: 1_000 };
  const command = commandCodec.encode({
    type: "take-over",
    epoch,
    ...timing,
    limits: DEFAULT_LIMITS,
  });
  await channel(node, "oracle").propose(command);
}

async function takeNumbers(count: number): Promise<void> {
  const { node } = await world.leader();
  const log = channel(node, "oracle");
  for (let at = 0; at < count; at++) {
    const outcome = await log.propose(takeBlocks({ key: `key ${at % 5}`, count: at + 1 }));
    expect(outcome.type).toBe("applied");
  }
}

function stateOn(disk: FaultyDisk, options?: StoppedStateOptions): Promise<StoppedState> {
  return withStoppedWal({ directory: "/data", disk }, (wal) => readStoppedState(wal, options));
}

const contentsOf = ({ tables }: StoppedState): readonly unknown[] => [...tables.capture()];

/** A machine of an application, which takes any command. */
class Orders extends ListMachine {
  check(): undefined {}
}

describe("an application with a custom machine alongside the oracle", () => {
  const startOne = async (snapshotEntries: number): Promise<PaxosNode> => {
    world = new NodeWorld(1);
    const machine = envelope({ oracle: new OracleMachine(), orders: new Orders() });
    const core = { snapshotEntries, snapshotBytes: 2 ** 30 };
    return (await world.start(1, { machine, init: true, core })).node;
  };
  const stateOf = async (node: PaxosNode): Promise<StoppedState> => {
    await world.pass(1_000);
    await node.close();
    world.forget(1);
    return stateOn(world.disk(1));
  };
  const order = encodeUtf8("an order");

  test.each([100_000, 7])(
    "has its sequences, with a snapshot after %s entries",
    async (entries) => {
      const node = await startOne(entries);
      await takeOver();
      for (let at = 0; at < 10; at++) {
        await channel(node, "orders").propose(order);
        await channel(node, "oracle").propose(takeBlocks({ key: "numbers", count: 3 }));
      }
      const { tables } = await stateOf(node);
      expect(tables.sequence("numbers")?.next).toBe(30n);
    },
  );

  test("an entry for both can be read only by the application", async () => {
    const node = await startOne(100_000);
    await takeOver();
    const number = { channel: "oracle", command: takeBlocks({ key: "numbers", count: 3 }) };
    const outcome = await channel(node, "orders").proposeTogether([number], order);
    expect(outcome.type).toBe("applied");
    await expect(stateOf(node)).rejects.toThrow(
      /^TSO_WRONG_FORMAT: entry 4 is a compound entry for oracle and orders, and only the application that has both machines can determine its outcome: start that application and query it, or specify --machines MODULE if this command has that option$/,
    );
  });

  test("an edited rule is refused although the disk does not know that its witness is decided", async () => {
    world = new NodeWorld(3);
    for (const id of world.ids) {
      const machine = envelope({ oracle: new OracleMachine(), orders: new Orders() });
      await world.start(id, { machine });
    }
    await takeOver();
    const { node } = await world.leader();
    const number = { channel: "oracle", command: takeBlocks({ key: "numbers", count: 3 }) };
    await channel(node, "orders").proposeTogether([number], order);
    await node.close();
    const read = (orders: StateMachine) =>
      stateOn(world.disk(node.node), {
        instances: { oracle: new OracleMachine(), machines: { orders } },
      });
    expect(await read(new Orders())).toMatchObject({ through: 4, undecided: 1 });
    await expect(read(Object.assign(new Orders(), { check: () => order }))).rejects.toThrow(
      "TSO_WRONG_FORMAT: orders refuses entry 4,",
    );
  });

  test("has no oracle state if the log has no entry for the oracle", async () => {
    const node = await startOne(100_000);
    await world.leader();
    await channel(node, "orders").propose(order);
    await expect(stateOf(node)).rejects.toThrow(
      "the log has no oracle entries, only entries for orders",
    );
  });
});

describe("a snapshot that ends among the undecided entries", () => {
  const withLog = <T>(id: number, use: (log: StoppedLog) => Promise<T>): Promise<T> =>
    withStoppedWal({ directory: "/data", disk: world.disk(id) }, use);

  /** Returns the state of an export or a recovery, and the snapshots that a recovery keeps. */
  async function recover(log: StoppedLog) {
    const state = await readStoppedState(log, { withUndecided: true });
    const recovered = await loneVoter(log, { address: "a:1", nowMs: 1, commandsOf: () => [] });
    const kept: string[] = [];
    for await (const { id } of recovered.snapshots) kept.push(id);
    return { contents: contentsOf(state), kept };
  }

  test("is ignored if a deposed leader has downloaded it, but not installed it", async () => {
    await startOracles(3, 7);
    const { node } = await world.leader();
    const deposed = node.node;
    const peer = (deposed % 3) + 1;
    const others = world.ids.filter((id) => id !== deposed);
    for (const id of others) world.crash(id);
    for (let at = 0; at < 30; at++) {
      void channel(node, "oracle").propose(takeBlocks({ key: "discarded", count: 1 }));
    }
    await world.pass(100);
    world.crash(deposed);
    for (const id of others) await start(id, 7);
    await takeOver();
    await takeNumbers(10);
    await world.pass(1_000);
    world.crash(peer);
    const before = await withLog(deposed, recover);

    const storage = await openWal({ directory: "/data", node: deposed, disk: world.disk(deposed) });
    await withLog(peer, async ({ snapshots, readSnapshot }) => {
      const meta = snapshots.at(-1) ?? expect.unreachable("the successor has a snapshot");
      const { decidedThrough, last } = storage.recovered().image;
      expect(meta.slot).toBeGreaterThan(decidedThrough);
      expect(meta.slot).toBeLessThan(last);
      const sink = await storage.stageSnapshot(meta.id);
      await sink.write(await readSnapshot(meta.id, 0, meta.bytes));
      await sink.finish(meta);
    });
    await storage.close();
    expect(await withLog(deposed, recover)).toEqual(before);
  });

  test("is used if it is the node's own, and the disk lacks only the decision", async () => {
    await startOracles(3, 7);
    await takeNumbers(30);
    await world.pass(1_000);
    world.crash(1);
    await withLog(1, async (log) => {
      const { image = expect.unreachable("the node has a log"), snapshots } = log;
      const newest = snapshots.at(-1) ?? expect.unreachable("the node has a snapshot");
      const decidedThrough = slot(newest.slot - 1);
      expect(image.compactedThrough, "the log alone is not enough").toBeGreaterThan(0);
      expect(image.compactedThrough).toBeLessThanOrEqual(decidedThrough);
      const lagging = { ...log, image: { ...image, decidedThrough }, snapshots: [newest] };
      const { contents: expected } = await recover(log);
      expect(await recover(lagging)).toEqual({ contents: expected, kept: [newest.id] });
    });
  });
});

describe.each([100_000, 7])("with a snapshot after %s entries", (snapshotEntries) => {
  test("each of three nodes: what the machines held after the entry that it names", async () => {
    await startOracles(3, snapshotEntries);
    for (const id of world.ids) {
      await takeNumbers(12);
      world.crash(id);
      const state = await stateOn(world.disk(id));
      expect(state.through).toBeGreaterThan(8);
      // The machine does not see the entry with which a leader starts.
      const last = [...contents].findLast(([slot]) => slot <= state.through);
      expect(contentsOf(state)).toEqual(last?.[1]);
      await start(id, snapshotEntries);
    }
  });

  test("all nodes at their end: with the last entries, one of them has all that was granted", async () => {
    await startOracles(3, snapshotEntries);
    await takeNumbers(20);
    for (const id of world.ids) world.crash(id);
    const granted = [...contents.values()].at(-1);
    const states = await Promise.all(
      world.ids.map((id) => stateOn(world.disk(id), { withUndecided: true })),
    );
    const [longest] = states.toSorted((a, b) => b.through - a.through);
    expect(longest && contentsOf(longest)).toEqual(granted);
  });

  test("a node that is the whole cluster: everything that it has granted", async () => {
    await startOracles(1, snapshotEntries);
    await takeNumbers(20);
    await world.running(1).node.close();
    world.forget(1);
    const state = await stateOn(world.disk(1));
    expect(state).toMatchObject({ undecided: 0, hasPeers: false });
    expect(state.tables.sequence("key 4")?.next).toBe(5n + 10n + 15n + 20n);
  });
});

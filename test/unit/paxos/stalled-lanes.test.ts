/** One lane delivers nothing while the others work (F7, Q5), and situations that only look so. */
import { afterEach, describe, expect, test } from "vitest";
import { decodeResponse } from "../../../src/paxos/transport/frames.ts";
import { StallDetector } from "../../../src/paxos/transport/stall-detector.ts";
import { FaultyDisk } from "../../../src/testing/faulty-disk.ts";
import { type LaneFrame, LaneNetwork } from "../../support/paxos/lane-network.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

describe("a cluster", () => {
  let world: NodeWorld;
  let network: LaneNetwork;
  let leader: number;
  let followers: readonly number[];
  /** When the cluster was ready. */
  let began: number;
  let flushMs: number;
  afterEach(() => world.end());

  async function start(): Promise<void> {
    world = new NodeWorld();
    network = new LaneNetwork(world.timers);
    flushMs = 0;
    for (const id of world.ids) {
      const before = ({ name }: { readonly name: string }): Promise<void> | undefined =>
        name === "datasync" && flushMs > 0 && id !== leader
          ? new Promise((resolve) => void world.timers.after(flushMs, resolve))
          : undefined;
      world.setDisk(id, new FaultyDisk({ before }));
      await world.start(id, { transport: network.transport(id) });
    }
    await world.apply("before");
    await world.pass(1_000);
    leader = (await world.leader()).node.node;
    followers = world.ids.filter((id) => id !== leader);
    began = world.timers.now();
    world.lines.length = 0;
  }

  /** @returns how long a caller waits that retries at whichever node leads, in ms */
  async function timeProposal(bytes = 10): Promise<number> {
    const from = world.timers.now();
    const asked = new Set<unknown>();
    let isApplied = false;
    await world.until("a proposal is applied", () => {
      for (const id of world.ids.filter((each) => world.isRunning(each))) {
        const { node } = world.running(id);
        const { epoch } = node.status();
        if (epoch === undefined || asked.has(epoch)) continue;
        asked.add(epoch);
        void node.propose(new Uint8Array(bytes).fill(120)).then(({ type }) => {
          isApplied ||= type === "applied";
        });
      }
      return isApplied;
    });
    return world.timers.now() - from;
  }

  const logged = (event: string) => world.lines.filter((line) => line["event"] === event);
  const redials = () => network.connections.filter(({ dialledAt }) => dialledAt > began);
  const isBulkOfLeader = ({ from, lane }: LaneFrame): boolean => from === leader && lane === "bulk";

  test("redials stalled connections for entries, and keeps its leader", async () => {
    await start();
    network.fate = (frame) => (isBulkOfLeader(frame) && frame.dialledAt < began ? "stalls" : 0);
    expect(await timeProposal()).toBeLessThan(1_200);
    await world.pass(3_000);
    expect(logged("lane-stalled")).toHaveLength(2);
    for (const peer of followers) {
      expect(logged("lane-stalled")).toContainEqual(
        expect.objectContaining({ level: "warn", node: leader, peer, lane: "bulk" }),
      );
    }
    expect(redials()).toHaveLength(2);
    expect(logged("role-changed")).toEqual([]);
  });

  test("redials stalled control connections before an election begins", async () => {
    await start();
    network.fate = ({ from, lane, dialledAt }) =>
      from === leader && lane === "control" && dialledAt < began ? "stalls" : 0;
    await world.pass(5_000);
    expect(logged("lane-stalled")).toMatchObject([{ lane: "control" }, { lane: "control" }]);
    expect(logged("role-changed")).toEqual([]);
  });

  test.each<[string, (frame: LaneFrame) => boolean]>([
    ["new connections stall too", isBulkOfLeader],
    ["only small frames get through", (frame) => isBulkOfLeader(frame) && frame.bytes.length > 900],
  ])("changes its leader within two seconds if %s", async (_, stalls) => {
    await start();
    network.fate = (frame) => (stalls(frame) ? "stalls" : 0);
    expect(await timeProposal(1_000)).toBeLessThan(1_600);
    expect(logged("role-changed")[0]).toMatchObject({ node: leader, reason: "stalled-lane" });
    await world.pass(15_000);
    expect(logged("role-changed").filter(({ role }) => role === "leader")).toHaveLength(1);
    expect(logged("lane-stalled").length).toBeLessThanOrEqual(4);
  });

  test("changes its leader although the successor needs the old leader's entries", async () => {
    await start();
    const [, stopped = 0] = followers;
    await world.running(stopped).node.close();
    world.forget(stopped);
    await world.pass(1_000);
    network.fate = (frame) => (isBulkOfLeader(frame) ? "stalls" : 0);
    expect(await timeProposal()).toBeLessThan(1_600);
  });

  test("keeps a leader whose entries still reach a quorum", async () => {
    await start();
    network.fate = (frame) => (isBulkOfLeader(frame) && frame.to === followers[0] ? "stalls" : 0);
    flushMs = 800;
    for (let count = 0; count < 5; count++) await timeProposal();
    expect(logged("lane-stalled")).toMatchObject([{ peer: followers[0] }]);
    expect(logged("role-changed")).toEqual([]);
  });

  test("forgets a stall that has ended", async () => {
    await start();
    network.fate = (frame) => (isBulkOfLeader(frame) && frame.dialledAt < began ? "stalls" : 0);
    await timeProposal();
    flushMs = 2_000;
    await timeProposal();
    expect(logged("role-changed")).toEqual([]);
  });

  test.each<[string, () => void, number]>([
    [
      "the followers' disks are slow",
      () => {
        flushMs = 2_000;
      },
      10,
    ],
    [
      "a large entry crosses a link of 200 kB/s",
      () => {
        network.fate = ({ bytes }) => bytes.length / 200;
      },
      600_000,
    ],
  ])("redials nothing if %s", async (_, slowDown, bytes) => {
    await start();
    slowDown();
    expect(await timeProposal(bytes)).toBeGreaterThan(1_900);
    expect(redials()).toEqual([]);
    expect(logged("role-changed")).toEqual([]);
  });

  const isAcknowledgement = ({ lane, isResponse, bytes }: LaneFrame): boolean =>
    lane !== "control" && isResponse && decodeResponse(bytes)?.type === "heard";

  test("redials a connection that stalls between the welcome and the first acknowledgement", async () => {
    await start();
    const [peer = 0] = followers;
    await world.running(peer).node.close();
    world.forget(peer);
    let stalledAt: number | undefined;
    network.fate = (frame) => {
      if (!isBulkOfLeader(frame) || frame.to !== peer) return 0;
      if (isAcknowledgement(frame)) stalledAt ??= frame.dialledAt;
      return frame.dialledAt === stalledAt ? "stalls" : 0;
    };
    await world.start(peer, { transport: network.transport(peer) });
    await world.until("the new connection has stalled", () => stalledAt !== undefined);
    await timeProposal();
    await world.pass(3_000);
    expect(logged("lane-stalled")).toMatchObject([{ node: leader, peer, lane: "bulk" }]);
    const { appliedThrough } = world.running(leader).node.status();
    expect(world.running(peer).node.status()).toMatchObject({ appliedThrough });
  });
});

describe("the detector", () => {
  /** @returns the time of the first verdict `stalled`, with a sign every `everyMs` from `from` */
  function detect(detector: StallDetector, from: number, everyMs: number, bytes: number): number {
    let now = from;
    while (detector.findVerdict(now, bytes, undefined) !== "stalled") now += everyMs;
    return now - from;
  }

  test("waits for three turns of a starved peer, however long they take", () => {
    expect(detect(new StallDetector(500), 0, 100, 0)).toBe(500);
    expect(detect(new StallDetector(500), 0, 2_000, 0)).toBe(6_000);
  });

  test("counts the signs after a pause as one", () => {
    const detector = new StallDetector(500);
    for (const now of [0, 9_000, 9_001, 9_002, 9_003]) {
      expect(detector.findVerdict(now, 0, undefined)).toBe("undecided");
    }
  });

  test("blames no lane while the control lane is delayed as well", () => {
    const detector = new StallDetector(500);
    const control = { written: 50, acknowledged: 0 };
    for (let now = 0; now < 5_000; now += 100, control.acknowledged += 1) {
      expect(detector.findVerdict(now, 0, control)).toBe("undecided");
    }
  });

  test("gives a large frame more time after each stall, until the link has been fast for long", () => {
    const detector = new StallDetector(500);
    const waits = [0, 10_000, 20_000, 100_000].map((from) => detect(detector, from, 100, 65_536));
    expect(waits).toEqual([1_000, 1_500, 2_500, 1_000]);
  });
});

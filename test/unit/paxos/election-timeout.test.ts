/** `electionTimeoutMs`, and the timeouts that are derived from it. */
import { afterEach, describe, expect, test } from "vitest";
import { resolveCoreOptions } from "../../../src/paxos/core/model/options.ts";
import { resolveCore } from "../../../src/paxos/node/options.ts";
import { deriveTimeouts, ELECTION_TIMEOUT_MS_RANGE } from "../../../src/paxos/node/timeouts.ts";
import { resolvePeerTransportOptions } from "../../../src/paxos/transport/options.ts";
import { NodeWorld } from "../../support/paxos/node-world.ts";

describe("the derived timeouts", () => {
  test("are the defaults at one second", () => {
    expect(resolveCore({ electionTimeoutMs: 1_000 })).toEqual(resolveCoreOptions());
    expect(resolvePeerTransportOptions(deriveTimeouts(1_000).transport)).toEqual(
      resolvePeerTransportOptions(),
    );
  });

  test("are valid throughout the range", () => {
    const { from, through } = ELECTION_TIMEOUT_MS_RANGE;
    for (let ms: number = from; ms <= through; ms += ms < 1_000 ? 1 : 100) {
      const { electionTicks, tickMs } = resolveCore({ electionTimeoutMs: ms });
      expect(Math.abs(electionTicks * tickMs - ms)).toBeLessThan(tickMs);
      resolvePeerTransportOptions(deriveTimeouts(ms).transport);
    }
  });

  test("give a disk no less time when the election timeout is short", () => {
    const { tickMs, diskStallTicks, progressTicks, campaignTicks, probationTicks } =
      resolveCoreOptions();
    expect(resolveCore({ electionTimeoutMs: 100 })).toMatchObject({
      tickMs,
      diskStallTicks,
      progressTicks,
      campaignTicks,
      probationTicks,
    });
  });

  test("yield to explicit options", () => {
    const core = { graceTicks: 7, heartbeatTicks: undefined };
    expect(resolveCore({ electionTimeoutMs: 300, core })).toMatchObject({
      graceTicks: 7,
      heartbeatTicks: 3,
    });
  });

  test.each([
    [{ electionTimeoutMs: 99 }, /99.*100/],
    [{ electionTimeoutMs: 60_001 }, /60001.*60000/],
    [{ electionTimeoutMs: Number.NaN }, /electionTimeoutMs/],
    [{ electionTimeoutMs: 300, core: { tickMs: 5 } }, /remove core.tickMs/],
    [{ electionTimeoutMs: 300, core: { electionTicks: 50 } }, /remove core.electionTicks/],
  ])("refuse %j", (options, message) => {
    expect(() => resolveCore(options)).toThrow(message);
  });
});

describe("a cluster", () => {
  let world: NodeWorld;
  afterEach(() => world.end());

  async function startWith(timeoutsMs: readonly number[], delayMaxMs = 2): Promise<void> {
    world = new NodeWorld(timeoutsMs.length, delayMaxMs);
    for (const id of world.ids) await world.start(id, { electionTimeoutMs: timeoutsMs[id - 1] });
    await world.apply("first");
  }

  async function expectStableFor(ms: number): Promise<void> {
    const { node } = await world.leader();
    const { epoch } = node.status();
    await world.pass(ms);
    expect(node.status().epoch).toBe(epoch);
  }

  /** Suspends or resumes the leader's links. @returns the other nodes */
  function holdLinksOf(leader: number, isHeld: boolean) {
    const others = world.ids.filter((id) => id !== leader);
    for (const id of others) world.network.hold(`node-${leader}:7000`, `node-${id}:7000`, isHeld);
    return others;
  }

  test.each([
    [100, 3],
    [300, 3],
    [500, 3],
    [1_000, 3],
    [1_000, 5],
    [4_000, 3],
  ])("E9: replaces a silent leader after one timeout of %i ms, on %i nodes", async (ms, nodes) => {
    await startWith(Array.from({ length: nodes }, () => ms));
    await expectStableFor(2 * ms);
    const others = holdLinksOf((await world.leader()).node.node, true);
    const began = world.timers.now();
    await world.until("another node leads", () =>
      others.some((id) => world.running(id).node.status().epoch !== undefined),
    );
    // The leader's last heartbeat was up to a tenth of the timeout before the links were held.
    expect(world.timers.now() - began).toBeGreaterThan(0.9 * ms);
    expect(world.timers.now() - began).toBeLessThan(ms + 100);
  });

  test.each([
    { link: "fast", delayMaxMs: 2, stallMs: 850 },
    { link: "slow", delayMaxMs: 400, stallMs: 1_200 },
  ])("E9: keeps a leader that stalls for $stallMs ms on a $link link", async (each) => {
    await startWith([1_000, 1_000, 1_000], each.delayMaxMs);
    await world.pass(5_000);
    const { node } = await world.leader();
    const { epoch } = node.status();
    for (let stall = 0; stall < 5; stall++) {
      holdLinksOf(node.node, true);
      await world.pass(each.stallMs);
      holdLinksOf(node.node, false);
      await world.pass(3_030);
      expect(node.status().epoch).toBe(epoch);
    }
  });

  test("closes a silent connection later if the timeout is long", async () => {
    await startWith([2_000, 2_000]);
    world.network.hold("node-1:7000", "node-2:7000", true);
    const began = world.timers.now();
    await world.until("the connection is closed", () =>
      world.lines.some(({ event, text }) => event === "peer-problem" && text.includes("silent")),
    );
    expect(world.timers.now() - began).toBeGreaterThanOrEqual(5_000);
  });

  test("keeps its leader on a slow network if the timeout is long enough", async () => {
    await startWith([10_000, 10_000, 10_000], 500);
    await expectStableFor(15_000);
  });

  test.each([
    [1_000, 100],
    [100, 10_000],
  ])("changes from %i to %i ms one node at a time", async (from, to) => {
    await startWith([from, from, from]);
    for (const id of world.ids) {
      await world.running(id).node.close();
      await world.apply(`without ${id}`);
      await world.start(id, { electionTimeoutMs: to });
      await expectStableFor(3_000);
    }
    const expected = ["first", ...world.ids.map((id) => `without ${id}`)];
    for (const id of world.ids) expect(world.running(id).machine.commands).toEqual(expected);
  });
});

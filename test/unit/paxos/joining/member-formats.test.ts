/**
 * Releases that read different formats in one cluster: a leader may use a format only once every
 * member has said that it reads it.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import { defineTransport, type OpenTransport } from "../../../../src/paxos/transport/transport.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";

let world: NodeWorld;
beforeEach(() => {
  world = new NodeWorld();
});
afterEach(() => world.end());

/**
 * Every release that may join reads all of today's formats, so format 2 stands in for the next one.
 */
const OLD_FORMATS = FORMATS.filter((format) => format !== 2);

async function startOld(id: number, options: Partial<PaxosNodeOptions> = {}): Promise<void> {
  await world.start(id, { ...options, transport: transportOfOld(id) });
}

function transportOfOld(id: number): OpenTransport {
  const open = world.network.transport(`node-${id}:7000`);
  return defineTransport((identity, receiver) =>
    open({ ...identity, formats: OLD_FORMATS }, receiver),
  );
}

/** Who does not read format 2, according to the leader. */
async function membersWithoutFormat(): Promise<readonly number[]> {
  return (await world.leader()).node.membersWithoutFormat(2);
}

test("an old member is listed until a new release on its disk has reported its formats", async () => {
  await world.start(1);
  await world.start(2);
  await startOld(3);
  await world.apply("one");
  await world.pass(5_000);
  expect(await membersWithoutFormat()).toEqual([3]);
  expect(
    (await world.leader()).node.membersWithoutFormat(1),
    "every release reads format 1",
  ).toEqual([]);

  world.crash(3);
  await world.pass(5_000);
  expect(await membersWithoutFormat(), "its last hello counts while it is away").toEqual([3]);
  await world.start(3);
  await world.until("all read it", () =>
    [1, 2].every((id) => world.running(id).node.membersWithoutFormat(2).length === 0),
  );

  world.crash(3);
  await startOld(3);
  await world.until("its return is noticed", () =>
    [1, 2].some((id) => world.running(id).node.membersWithoutFormat(2).length > 0),
  );
});

test("a member that this node has not heard counts as one that does not read it", async () => {
  await world.startAll();
  await world.apply("one");
  for (const id of world.ids) world.crash(id);
  await world.start(1);
  await world.start(2);
  await world.apply("two");
  expect(await membersWithoutFormat()).toEqual([3]);
});

test("a learner counts like a voter", async () => {
  await world.startAll();
  const join = { through: ["node-1:7000"], address: "node-4:7000" };
  await world.join(4, { join, transport: transportOfOld(4) });
  await world.until("it has joined", () => world.running(4).node.node === 4);
  await world.pass(5_000);
  expect(await membersWithoutFormat()).toEqual([4]);
  expect((await world.leader()).node.status().peers).toContainEqual(
    expect.objectContaining({ node: 4, formats: OLD_FORMATS }),
  );

  world.crash(4);
  await world.join(4, { join });
  await world.until(
    "it says what it reads",
    async () => (await membersWithoutFormat()).length === 0,
  );
});

test("each node reports which formats the others read", async () => {
  await world.start(1);
  await world.start(2);
  await startOld(3);
  await world.apply("one");
  const reported = (id: number) => {
    const { peers, readings } = world.running(id).node.status();
    return [...peers.map(({ node, formats }) => [node, formats]), readings?.formats.common];
  };
  await world.until("all have heard each other", () =>
    world.ids.every((id) =>
      world
        .running(id)
        .node.status()
        .peers.every(({ formats }) => formats !== undefined),
    ),
  );
  expect(reported(1)).toEqual([[2, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]], [3, OLD_FORMATS], 12]);
  expect(reported(2)).toEqual([[1, FORMATS], [3, OLD_FORMATS], 12]);
});

test("a driver on a channel names the members, and applies no command that one cannot read", async () => {
  const oracles = new Map<number, OracleMachine>();
  const withOracle = (id: number): Partial<PaxosNodeOptions> => {
    const oracle = new OracleMachine();
    oracles.set(id, oracle);
    // the old node does not lead first, so that its replacement changes no leader
    return {
      machine: envelope({ oracle }),
      ...(id === 3 ? { core: { electionTicks: 1_000 } } : {}),
    };
  };
  await world.start(1, withOracle(1));
  await world.start(2, withOracle(2));
  await startOld(3, withOracle(3));
  const { node } = await world.leader();
  const machine = oracles.get(node.node) ?? expect.fail("each node has an oracle");
  const driver = logDriver({ log: channel(node, "oracle"), machine });
  const epoch = node.status().epoch ?? expect.fail("it leads");
  const window = { now: 1_000, failoverAdvanceMs: 1_000, maxClockJumpMs: 0 };
  await driver.submit({ type: "take-over", epoch, ...window, limits: DEFAULT_LIMITS });
  const limits = { ...DEFAULT_LIMITS, maxKeys: 20_000 };
  const raise = { type: "raise-limits", epoch, limits } as const;
  expect(driver.membersWithoutFormat?.(2)).toEqual([3]);
  expect(await driver.submit(raise)).toEqual({
    type: "not-applied",
    reason: "unavailable",
    detail: "members that are not known to read format 2: 3",
  });

  world.crash(3);
  await world.start(3, withOracle(3));
  await world.until(
    "it has said what it reads",
    () => driver.membersWithoutFormat?.(2).length === 0,
  );
  expect(await driver.submit(raise)).toEqual({
    type: "applied",
    outcome: { type: "limits-raised", limits },
  });
  expect(driver.view().limits).toEqual(limits);
});

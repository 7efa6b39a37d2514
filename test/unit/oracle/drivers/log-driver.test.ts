/**
 * The oracle on real nodes of the replicated log, with disks, a network and a time that the test
 * controls; and on a scripted log.
 */
import { setImmediate as turnOver } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { entryOutcomeCodec } from "../../../../src/envelope/frame.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import type { ConsensusDriver, ServedLeadership } from "../../../../src/oracle/driver.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { commandCodec } from "../../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../../src/oracle/rules/command.ts";
import { DEFAULT_LIMITS } from "../../../../src/oracle/rules/limits.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import {
  type DriverUnderTest,
  driverConformance,
} from "../../../../src/testing/conformance/driver.ts";
import { at } from "../../../support/oracle/oracle-life.ts";
import { ScriptedLog } from "../../../support/oracle/scripted-log.ts";
import { NodeWorld } from "../../../support/paxos/node-world.ts";
import { TallyMachine } from "../../../support/paxos/tally-machine.ts";

const FIRST = 1;
/** The first node campaigns long before the others, so that a test can make it lead. */
const PATIENT = { core: { electionTicks: 1_000 } };

describe("on one node", () => {
  conforms(() => onNodes(1), ["reopen"]);
});

describe("on three nodes, one of which leads", () => {
  conforms(() => onNodes(3), ["reopen", "depose"]);
});

function conforms(make: () => Promise<DriverUnderTest>, offers: readonly string[]): void {
  for (const { name, needs, run } of driverConformance(make)) {
    if (needs === undefined || offers.includes(needs)) test(name, run);
  }
}

/**
 * The oracle shares the log with another machine. The driver under test is that of the first node.
 */
async function onNodes(count: number): Promise<DriverUnderTest> {
  const world = new NodeWorld(count);
  const others = world.ids.filter((id) => id !== FIRST);
  const start = async (id: number): Promise<ConsensusDriver> => {
    const machine = new OracleMachine();
    const options = id === FIRST ? {} : PATIENT;
    const { node } = await world.start(id, {
      machine: envelope({ app: new TallyMachine(), oracle: machine }),
      ...options,
    });
    return logDriver({ log: channel(node, "oracle"), machine });
  };
  const hold = (id: number, held: boolean): void => {
    for (const other of world.ids) {
      if (other !== id) world.network.hold(`node-${id}:7000`, `node-${other}:7000`, held);
    }
  };
  const leads = (id: number): boolean => world.running(id).node.status().epoch !== undefined;
  /** Any other leader is disconnected until the first node leads. */
  const lead = async (): Promise<void> => {
    while (!leads(FIRST)) {
      const rival = others.find(leads);
      if (rival !== undefined) hold(rival, true);
      await world.until(
        "the first node leads, or another one does",
        () => leads(FIRST) || others.some((id) => id !== rival && leads(id)),
      );
      if (rival !== undefined) hold(rival, false);
    }
  };

  let driver = await start(FIRST);
  for (const id of others) await start(id);
  await lead();
  return {
    driver,
    lead,
    depose: async () => {
      hold(FIRST, true);
      await world.until("another node leads", () => others.some(leads));
      hold(FIRST, false);
      await world.until("the first node follows it", () => !leads(FIRST));
    },
    reopen: async () => {
      await driver.close();
      await world.running(FIRST).node.close();
      driver = await start(FIRST);
      await lead();
      return driver;
    },
    cleanUp: () => world.end(),
  };
}

describe("a node that follows", () => {
  test("tells clients the leader's endpoint and epoch; no endpoint while that is unknown", async () => {
    const world = new NodeWorld();
    try {
      const machine = new OracleMachine();
      for (const id of world.ids) {
        await world.start(id, {
          machine: id === 2 ? machine : new OracleMachine(),
          ...(id === FIRST ? {} : PATIENT),
        });
      }
      const leader = (await world.leader()).node;
      const log = world.running(2).node;
      const endpointOf = (id: number): string => `10.0.0.${id}:50551`;
      const leadership = {
        role: "follower",
        leader: { epoch: leader.status().epoch, endpoint: `10.0.0.${leader.node}:50551` },
      };
      expect(
        await first(logDriver({ log, machine, endpointOf }), ({ role }) => role === "follower"),
      ).toEqual(leadership);
      const { epoch } = leadership.leader;
      expect(await first(logDriver({ log, machine }), ({ role }) => role === "follower")).toEqual({
        role: "follower",
        leader: { epoch },
      });

      // A restarted node can hear of the leader from another follower before it meets the leader.
      const endpoints = new Map<number, string>();
      const driver = logDriver({ log, machine, endpointOf: (id) => endpoints.get(id) });
      const early = await first(driver, ({ role }) => role === "follower");
      endpoints.set(leader.node, endpointOf(leader.node));
      expect(early).toEqual(leadership);
    } finally {
      await world.end();
    }
  });
});

test("a driver can be closed without a quorum: its commands then have an unknown outcome", async () => {
  const world = new NodeWorld();
  try {
    const machine = new OracleMachine();
    for (const id of world.ids) {
      await world.start(id, {
        machine: id === FIRST ? machine : new OracleMachine(),
        ...(id === FIRST ? {} : PATIENT),
      });
    }
    const { node } = await world.leader();
    expect(node.node).toBe(FIRST);
    for (const id of world.ids) if (id !== FIRST) world.crash(id);
    const driver = logDriver({ log: node, machine });
    const submitted = driver.submit(ONE);
    await turnOver();
    await driver.close();
    expect(await submitted).toEqual({ type: "unknown", reason: "closed" });
    expect(await driver.submit(ONE)).toEqual({ type: "not-applied", reason: "closed" });
  } finally {
    await world.end();
  }
});

describe("the outcome of a command is that of its own log entry", () => {
  const leaderEpoch = epoch(3n);
  const world = () => {
    const log = new ScriptedLog();
    const machine = new OracleMachine();
    const takeOver = {
      type: "take-over",
      epoch: leaderEpoch,
      now: 1_000,
      failoverAdvanceMs: 1_000,
      maxClockJumpMs: 0,
      limits: DEFAULT_LIMITS,
    } as const;
    machine.apply(commandCodec.encode(takeOver), at(leaderEpoch));
    /** Applies the command as the log would, and optionally answers. */
    const apply = (command: OracleCommand) => {
      const results = [machine.apply(commandCodec.encode(command), at(leaderEpoch))];
      return {
        type: "applied",
        slot: slot(9),
        epoch: leaderEpoch,
        result: entryOutcomeCodec.encode({ type: "applied", results }),
      } as const;
    };
    return { log, machine, apply, driver: logDriver({ log: channel(log, "oracle"), machine }) };
  };

  test("even if entries of others have changed the state since", async () => {
    const { log, machine, apply, driver } = world();
    const submitted = [driver.submit(ONE), driver.submit(ONE)];
    await turnOver();
    apply(ONE);
    const outcomes = [apply(ONE), apply(ONE)];
    apply(ONE);
    for (const outcome of outcomes) await log.settle(outcome);
    expect(await Promise.all(submitted)).toMatchObject(
      [1n, 2n].map((start) => ({ outcome: { groups: [{ starts: [start] }] } })),
    );
    expect(machine.state.sequence("key")?.next).toBe(4n);
  });

  test("and unknown if the log does not know it, even if the state has it", async () => {
    const { log, apply, driver } = world();
    const submitted = driver.submit(ONE);
    await turnOver();
    apply(ONE);
    await log.settle({ type: "unknown", reason: "snapshot" });
    expect(await submitted).toEqual({ type: "unknown", reason: "snapshot" });
  });

  test.each(["not-leader", "epoch-differs", "superseded"] as const)(
    "fenced if it named its epoch and the log says %s",
    async (reason) => {
      const { log, driver } = world();
      const submitted = [driver.submit({ ...ONE, epoch: leaderEpoch }), driver.submit(ONE)];
      await turnOver();
      expect(log.proposed.map(({ options }) => options?.epoch)).toEqual([leaderEpoch, undefined]);
      for (const _ of submitted) await log.settle({ type: "not-applied", reason });
      expect(await Promise.all(submitted)).toEqual([
        { type: "fenced" },
        { type: "not-applied", reason },
      ]);
    },
  );

  test("fenced if the machine says so", async () => {
    const { log, apply, driver } = world();
    const command: OracleCommand = { ...ONE, epoch: epoch(2n) };
    const submitted = driver.submit(command);
    await turnOver();
    await log.settle(apply(command));
    expect(await submitted).toEqual({ type: "fenced", by: leaderEpoch });
  });

  test("refused, as by the machine, if it cannot be encoded", async () => {
    const { log, driver } = world();
    const submitted = await driver.submit({
      type: "sequence",
      groups: [[{ key: "key", count: -1 }]],
    });
    expect(submitted).toMatchObject({
      type: "applied",
      outcome: { type: "refused", refusal: { reason: "malformed" } },
    });
    expect(log.proposed).toEqual([]);
  });
});

test("a machine that is not the log's own is detected at the first take-over, and ends the driver", async () => {
  const world = new NodeWorld(1);
  try {
    const { node } = await world.start(FIRST, {
      machine: envelope({ oracle: new OracleMachine() }),
    });
    const driver = logDriver({ log: channel(node, "oracle"), machine: new OracleMachine() });
    const served = await first(driver, ({ role }) => role === "leader");
    const leaderEpoch = served.role === "leader" ? served.epoch : epoch(0n);
    const takeOver = {
      type: "take-over",
      epoch: leaderEpoch,
      now: 1_000,
      failoverAdvanceMs: 1_000,
      maxClockJumpMs: 0,
      limits: DEFAULT_LIMITS,
    } as const;
    expect(await driver.submit(takeOver)).toEqual({ type: "unknown", reason: "closed" });
    await expect(first(driver, () => false)).rejects.toThrow(
      "TSO_INVALID_OPTION: machine is not the state machine that the log applies its entries to",
    );
  } finally {
    await world.end();
  }
});

test("a subscriber that leaves while it waits makes room for the next one", async () => {
  const world = new NodeWorld(1);
  try {
    const machine = new OracleMachine();
    const { node } = await world.start(FIRST, { machine });
    const driver = logDriver({ log: node, machine });
    const events = driver.leadership()[Symbol.asyncIterator]();
    let next = await events.next();
    while (next.value?.role !== "leader") next = await events.next();
    const waiting = events.next();
    await events.return?.();
    expect(await waiting).toEqual({ done: true, value: undefined });
    expect(await first(driver, () => true)).toMatchObject({ role: "leader" });
  } finally {
    await world.end();
  }
});

test("a machine serves one server at a time, even through separate drivers, because two would grant the same timestamps", async () => {
  const world = new NodeWorld(1);
  try {
    const machine = new OracleMachine();
    const { node } = await world.start(FIRST, { machine });
    const driver = logDriver({ log: node, machine });
    const other = logDriver({ log: node, machine });
    const events = driver.leadership()[Symbol.asyncIterator]();
    await events.next();
    await expect(first(other, () => true)).rejects.toMatchObject({
      code: "TSO_ALREADY_SUBSCRIBED",
    });
    await events.return?.();
    expect(await first(other, ({ role }) => role === "leader")).toMatchObject({ role: "leader" });
  } finally {
    await world.end();
  }
});

test("a leader whose own disk is slow shows no state older than what other nodes have shown", async () => {
  const world = new NodeWorld();
  try {
    const own = new OracleMachine();
    const other = new OracleMachine();
    await world.start(FIRST, { machine: own });
    await world.start(2, { machine: other, ...PATIENT });
    await world.start(3, { machine: new OracleMachine(), ...PATIENT });
    const { node } = await world.leader();
    const { epoch } = node.status();
    if (node.node !== FIRST || epoch === undefined) return expect.fail("the first node leads");
    const driver = logDriver({ log: node, machine: own });
    await driver.submit({
      type: "take-over",
      epoch,
      now: 1_000,
      failoverAdvanceMs: 1_000,
      maxClockJumpMs: 0,
      limits: DEFAULT_LIMITS,
    });

    const stuck = Promise.withResolvers<void>();
    world.disk(FIRST).before = ({ name }) => (name === "write" ? stuck.promise : undefined);
    const submitted = driver.submit(ONE);
    await world.until(
      "another node has applied it",
      () => other.state.sequence("key") !== undefined,
    );
    expect(await driver.confirm(epoch), "it still leads").toBe(true);
    const shown = driver
      .confirm(epoch, { view: true })
      .then((confirmed) => ({ confirmed, next: driver.view().sequence("key")?.next }));
    await world.pass(100);
    expect(own.state.sequence("key"), "it has not applied it").toBeUndefined();
    stuck.resolve();
    expect(await shown).toEqual({ confirmed: true, next: 1n });
    expect(await submitted).toMatchObject({ type: "applied" });
  } finally {
    await world.end();
  }
});

const ONE = {
  type: "sequence",
  groups: [[{ key: "key", count: 1 }]],
} as const satisfies OracleCommand;

async function first(
  driver: ConsensusDriver,
  fits: (leadership: ServedLeadership) => boolean,
): Promise<ServedLeadership> {
  for await (const leadership of driver.leadership()) if (fits(leadership)) return leadership;
  return expect.fail("the leadership ended");
}

test("claims need every member to be heard only before the first one: later, none can lack the format", async () => {
  const world = new NodeWorld();
  const window = { now: 1_000, failoverAdvanceMs: 1_000, maxClockJumpMs: 0 };
  const settings = { maxClaims: 10, retentionMs: 0, maxSessions: 10 };
  const blocks = [{ key: "page", count: 1 }];
  const machines = new Map<number, OracleMachine>();
  const start = async (id: number): Promise<void> => {
    const machine = new OracleMachine();
    machines.set(id, machine);
    await world.start(id, { machine: envelope({ oracle: machine }) });
  };
  /** Takes over on the node that leads, and then submits `commands`. */
  const submit = async (...commands: readonly OracleCommand["type"][]) => {
    const { node } = await world.leader();
    const machine = machines.get(node.node) ?? expect.fail("each node has an oracle");
    const driver = logDriver({ log: channel(node, "oracle"), machine });
    const leader = node.status().epoch ?? expect.fail("it leads");
    await driver.submit({ type: "take-over", epoch: leader, ...window, limits: DEFAULT_LIMITS });
    const answers = [];
    for (const type of commands) {
      answers.push(
        await driver.submit(
          type === "claim-settings"
            ? { type, epoch: leader, now: 1_000, settings }
            : {
                type: "claim-blocks",
                epoch: leader,
                now: 1_000,
                requests: [{ type: "claim", blocks, name: "x" }],
              },
        ),
      );
    }
    return answers;
  };
  const restartTwo = async (): Promise<void> => {
    for (const id of world.ids) world.crash(id);
    for (const id of [1, 2]) await start(id);
  };
  try {
    for (const id of world.ids) await start(id);
    await submit();
    await restartTwo();
    expect(await submit("claim-settings")).toEqual([
      {
        type: "not-applied",
        reason: "unavailable",
        detail: "members that are not known to read format 3: 3",
      },
    ]);
    await start(3);
    await world.until("all have been heard", () =>
      [1, 2].every((id) => world.running(id).node.membersWithoutFormat(3).length === 0),
    );
    expect(await submit("claim-settings", "claim-blocks")).toMatchObject([
      { type: "applied" },
      { type: "applied" },
    ]);
    await restartTwo();
    expect((await world.leader()).node.membersWithoutFormat(3)).toEqual([3]);
    expect(await submit("claim-blocks")).toMatchObject([
      { outcome: { answers: [{ type: "granted", starts: [0n], isRepeated: true }] } },
    ]);
  } finally {
    await world.end();
  }
});

test("R6: a request does not share a confirmation that began before it arrived", async () => {
  const log = new ScriptedLog();
  const driver = logDriver({ log, machine: new OracleMachine() });
  const earlier = driver.confirm(epoch(1n));
  await turnOver();
  const later = driver.confirm(epoch(1n));
  await turnOver();
  // The leader was replaced after the quorum had answered the first confirmation.
  log.reads[0]?.resolve(true);
  log.reads[1]?.resolve(false);
  expect([await earlier, await later]).toEqual([true, false]);
  await driver.close();
});

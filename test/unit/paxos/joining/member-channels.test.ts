/**
 * Releases with and without a channel in one cluster: proposals on the channel are taken once every
 * member that was heard has it, and no member stops before that.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { ProposalOutcome, StateMachine } from "../../../../src/log.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import type { NodeStatus } from "../../../../src/paxos/node/status.ts";
import { CHANNEL_NAME_MAX, CHANNELS_MAX } from "../../../../src/paxos/transport/transport.ts";
import { ListMachine, type LogLine, NodeWorld } from "../../../support/paxos/node-world.ts";

const OLD = ["app"] as const;
const NEW = ["app", "audit"] as const;

let world: NodeWorld;
let machines: Map<number, Readonly<Record<string, ListMachine>>>;
beforeEach(() => {
  world = new NodeWorld();
  machines = new Map();
});
afterEach(() => world.end());

/** Starts a node of a release that has these channels. */
async function run(
  id: number,
  channels: readonly string[],
  options: Partial<PaxosNodeOptions> = {},
): Promise<void> {
  const parts = Object.fromEntries(channels.map((name) => [name, new ListMachine()]));
  machines.set(id, parts);
  await world.start(id, { ...options, machine: envelope(parts) });
}

async function replace(
  id: number,
  channels: readonly string[],
  options: Partial<PaxosNodeOptions> = {},
): Promise<void> {
  await world.running(id).node.close();
  world.forget(id);
  await run(id, channels, options);
}

/** The leader's outcome, once leadership is stable. */
async function propose(name: string, text: string): Promise<ProposalOutcome> {
  for (;;) {
    const { node } = await world.leader();
    const outcome = await channel(node, name).propose(encodeUtf8(text));
    if (outcome.type !== "not-applied" || outcome.reason !== "not-leader") return outcome;
  }
}

/** Waits until these nodes have applied exactly these commands. */
async function applied(
  name: string,
  commands: readonly string[],
  ids: readonly number[] = world.ids,
): Promise<void> {
  const of = (id: number): readonly string[] => machines.get(id)?.[name]?.commands ?? [];
  await world.until(`all have ${commands}`, () =>
    ids.every((id) => of(id).length >= commands.length),
  );
  for (const id of ids) expect(of(id)).toEqual(commands);
}

/** The channels that each peer lacks, from this node's status. */
function lacking({ peers }: NodeStatus): Readonly<Record<number, readonly string[]>> {
  return Object.fromEntries(peers.map((peer) => [peer.node, peer.lacking]));
}

function warnings(node: number): readonly LogLine[] {
  return world.lines.filter((line) => line.node === node && "channels" in line);
}

describe("a channel that one member does not have", () => {
  test("takes no proposals, and takes them once that member has it", async () => {
    await run(1, NEW);
    await run(2, NEW);
    await run(3, OLD);
    expect(await propose("app", "one")).toMatchObject({ type: "applied" });
    await applied("app", ["one"]);
    await world.until("both have heard it", () =>
      [1, 2].every((id) => world.running(id).node.membersWithoutChannel("audit").length > 0),
    );
    for (const id of [1, 2]) {
      expect(world.running(id).node.membersWithoutChannel("audit")).toEqual([3]);
    }
    expect(await propose("audit", "early")).toMatchObject({
      type: "not-applied",
      reason: "channel-unknown",
    });
    expect(await propose("app", "two")).toMatchObject({ type: "applied" });
    await applied("app", ["one", "two"]);

    await replace(3, NEW);
    await world.until("all have heard it", () =>
      [1, 2].every((id) => world.running(id).node.membersWithoutChannel("audit").length === 0),
    );
    expect(await propose("audit", "first")).toMatchObject({ type: "applied" });
    await applied("audit", ["first"]);
    await applied("app", ["one", "two"]);
  });

  test("takes no proposals while that member is away either: its last identity counts", async () => {
    await run(1, NEW);
    await run(2, NEW);
    await run(3, OLD);
    await propose("app", "one");
    await applied("app", ["one"]);
    world.crash(3);
    await world.pass(5_000);
    expect(await propose("app", "two")).toMatchObject({ type: "applied" });
    expect(await propose("audit", "early")).toMatchObject({
      type: "not-applied",
      reason: "channel-unknown",
    });
    await run(3, OLD);
    await applied("app", ["one", "two"]);
  });

  test("is shown in the status of the other nodes, and once in their logs", async () => {
    await run(1, NEW);
    await run(2, NEW);
    await run(3, OLD);
    await propose("app", "one");
    await applied("app", ["one"]);
    await world.until("node 1 has warned", () => warnings(1).length > 0);
    await replace(3, OLD);
    await propose("app", "two");
    await applied("app", ["one", "two"]);
    await world.pass(1_000);
    expect(lacking(world.running(1).node.status())).toEqual({ 2: [], 3: ["audit"] });
    expect(
      lacking(world.running(3).node.status()),
      "a node without the channel does not report it",
    ).toEqual({
      1: [],
      2: [],
    });
    expect(warnings(1)).toEqual([
      expect.objectContaining({
        level: "warn",
        peer: 3,
        channels: "audit",
        text: expect.stringMatching(/until it runs/),
      }),
    ]);
    expect(warnings(3)).toEqual([]);

    await replace(3, NEW);
    await world.until(
      "node 1 has warned",
      () => lacking(world.running(1).node.status())[3]?.length === 0,
    );
    expect(warnings(1)).toHaveLength(1);
  });

  test("stops only a member that returns to a release without it, once it was used", async () => {
    for (const id of world.ids) await run(id, NEW);
    const outcome = await propose("audit", "first");
    await applied("audit", ["first"]);
    await replace(3, OLD);
    const { node } = world.running(3);
    const slot = outcome.type === "applied" ? outcome.slot : "that was applied";
    await expect(world.expectFailure(node)).rejects.toThrow(
      `TSO_WRONG_FORMAT: entry ${slot} is for channel audit, but this release has only app`,
    );
    world.forget(3);
    expect(await propose("app", "after")).toMatchObject({ type: "applied" });
    await applied("app", ["after"], [1, 2]);
  });

  test("still takes proposals after a member's rollback, once it was used", async () => {
    for (const id of world.ids) await run(id, NEW);
    await propose("app", "one");
    await applied("app", ["one"]);
    // Node 3 misses the channel's first entry, so it reports its channels before it stops.
    world.crash(3);
    expect(await propose("audit", "first")).toMatchObject({ type: "applied" });
    await run(3, OLD);
    await expect(world.expectFailure(world.running(3).node)).rejects.toThrow(
      "is for channel audit",
    );
    world.forget(3);
    expect((await world.leader()).node.membersWithoutChannel("audit")).toEqual([3]);
    expect(await propose("audit", "second")).toMatchObject({ type: "applied" });
    await run(3, NEW);
    await applied("audit", ["first", "second"]);
  });
});

describe("a channel that was not used yet", () => {
  /** A snapshot every ten entries. */
  const options = { core: { snapshotEntries: 10, snapshotBytes: 100_000, cacheBytes: 0 } } as const;
  const commands = Array.from({ length: 60 }, (_, index) => `${index}`);

  test("lets a node return to a release without it, also after snapshots", async () => {
    for (const id of world.ids) await run(id, NEW, options);
    for (const command of commands) await propose("app", command);
    await applied("app", commands);
    await world.until(
      "node 3 has a snapshot",
      () => world.running(3).node.status().snapshot !== undefined,
    );
    await replace(3, OLD, options);
    await applied("app", commands);
    await propose("app", "after");
    await applied("app", [...commands, "after"]);
  });

  test("lets a node of a release without it load a snapshot of the others", async () => {
    for (const id of [1, 2]) await run(id, NEW, options);
    await run(3, OLD, options);
    await propose("app", "first");
    await applied("app", ["first"]);
    world.crash(3);
    for (const command of commands) await propose("app", command);
    await world.until("the log is compacted", () =>
      [1, 2].every((id) => (world.running(id).node.status().compactedThrough ?? 0) > 20),
    );
    await run(3, OLD, options);
    await applied("app", ["first", ...commands]);
    expect(world.lines).toContainEqual(
      expect.objectContaining({ node: 3, text: "a snapshot was installed" }),
    );
  });
});

describe("a state machine that is not an envelope", () => {
  test("has no channels, so nothing is appended that it could not read", async () => {
    await world.startAll();
    await world.apply("before");
    const { node, machine } = await world.leader();
    expect(node.membersWithoutChannel("app")).toEqual(expect.arrayContaining([node.node]));
    expect(await channel(node, "app").propose(encodeUtf8("framed"))).toMatchObject({
      type: "not-applied",
      reason: "channel-unknown",
    });
    await world.apply("after");
    expect(machine.commands).toEqual(["before", "after"]);
  });

  test("has none before the cluster is formed either", async () => {
    const { node } = await world.start(1);
    expect(node.status().founding).toBe("unformed");
    expect(node.membersWithoutChannel("app")).toEqual([1]);
  });
});

test("channels that do not fit into an identity are refused at the start", async () => {
  const start = (channels: readonly string[]): Promise<unknown> => {
    const machine: StateMachine = Object.assign(new ListMachine(), { channels });
    return world.start(1, { machine });
  };
  const must = `and must be a list of at most ${CHANNELS_MAX} names, each of 1 to ${CHANNEL_NAME_MAX} characters`;
  await expect(
    start(Array.from({ length: CHANNELS_MAX + 1 }, (_, index) => `c${index}`)),
  ).rejects.toThrow(`TSO_INVALID_OPTION: machine.channels is an Array of 257, ${must}`);
  await expect(start(["a".repeat(CHANNEL_NAME_MAX + 1)])).rejects.toThrow(
    `TSO_INVALID_OPTION: machine.channels is an Array of 1, ${must}`,
  );
});

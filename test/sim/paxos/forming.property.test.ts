/**
 * Random runs of a few nodes that form a cluster. Messages are lost, duplicated and reordered;
 * processes die before and after a write; disks are wiped; lists differ; and two processes have the
 * same id. Permits arrive late, or for the wrong node. `FormingWorld` checks at every step what must
 * always hold. In the end all faults are repaired, and the nodes must form a cluster or report why
 * they cannot.
 */
import * as fc from "fast-check";
import { expect } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { VOTERS_MAX } from "../../../src/paxos/core/model/configuration.ts";
import { HEARD_TICKS } from "../../../src/paxos/forming/heard-peers.ts";
import type { ListedNode } from "../../../src/paxos/forming/messages.ts";
import { addressOf, FormingWorld, listed, type Packet } from "../../support/paxos/forming-world.ts";
import { property } from "../../support/property.ts";
import { Reached } from "../../support/reached.ts";

interface Life {
  readonly count: number;
  readonly wipes: boolean;
  /** The nodes, by index, whose new disks have no permit. */
  readonly unpermitted: readonly number[];
  /** The nodes, by index, whose member list differs from the others', and how it differs. */
  readonly odd: readonly (readonly [node: number, how: "fewer" | "more" | "elsewhere"])[];
  /** A second process with the id at this index, at an address that is in no list. */
  readonly double: number | undefined;
  readonly acts: readonly Act[];
}

type Act = readonly [type: keyof typeof ACTS, at: number];

/**
 * The number of messages that stay in flight, which bounds the size of a case. Dropping older ones
 * excuses nothing, because the protocol must tolerate the loss of any message.
 */
const NET_MAX = 100;

const ACTS = {
  deliver: (world: FormingWorld, at: number) => world.deliver(at % Math.max(1, world.net.length)),
  double: (world: FormingWorld, at: number) =>
    world.deliver(at % Math.max(1, world.net.length), true),
  lose: (world: FormingWorld, at: number) =>
    void world.net.splice(at % Math.max(1, world.net.length), 1),
  tick: (world: FormingWorld, at: number) =>
    onNode(world, at, (name) => world.isUp(name) && world.tick(name)),
  write: (world: FormingWorld, at: number) => onNode(world, at, (name) => world.write(name)),
  crash: (world: FormingWorld, at: number) =>
    onNode(world, at, (name) => world.crash(name, at % 2 === 0 ? "lost" : "kept")),
  restart: (world: FormingWorld, at: number) =>
    onNode(world, at, (name) => world.isUp(name) || world.restart(name)),
  wipe: (world: FormingWorld, at: number) => onNode(world, at, (name) => world.wipe(name)),
  permit: (world: FormingWorld, at: number) => onNode(world, at, (name) => world.permit(name)),
  /**
   * Ticks every node, and completes the resulting messages and writes. In some rounds, the messages
   * from or to one node are lost.
   */
  round: (world: FormingWorld, at: number) => world.rounds(1, lossOf(world, at)),
};

/** Actions to draw from; an action that is listed more often is drawn more often. */
const OFTEN = [
  "deliver",
  "deliver",
  "deliver",
  "deliver",
  "deliver",
  "tick",
  "tick",
  "write",
  "write",
  "round",
  "round",
  "round",
] as const;
const SELDOM = ["double", "lose", "crash", "restart", "restart", "wipe", "permit"] as const;

const act: fc.Arbitrary<Act> = fc.tuple(
  fc.constantFrom<Act[0][]>(...OFTEN, ...OFTEN, ...SELDOM),
  fc.nat(999),
);
const acts = fc.array(act, { maxLength: 120, size: "max" });
/** A single node exchanges no messages, and M1 limits the number of voters. */
const count = fc.integer({ min: 2, max: VOTERS_MAX });
const index = fc.nat(VOTERS_MAX - 1);
const unpermitted = fc.subarray(Array.from({ length: VOTERS_MAX }, (_, node) => node));
const how = fc.constantFrom("fewer" as const, "more" as const, "elsewhere" as const);

const plain = fc.record({
  count,
  acts,
  unpermitted,
  wipes: fc.constant(false),
  odd: fc.constant([]),
  double: fc.constant(undefined),
});
const wiped = fc.record({
  count,
  acts,
  unpermitted,
  wipes: fc.constant(true),
  odd: fc.constant([]),
  double: fc.constant(undefined),
});
const strange = fc.record({
  count,
  acts,
  unpermitted,
  wipes: fc.boolean(),
  odd: fc.array(fc.tuple(index, how), { maxLength: 2 }),
  double: fc.option(index, { nil: undefined }),
});

const faults = { plain: new Reached(), wiped: new Reached(), strange: new Reached() };

property(
  "nodes that crash and lose messages form one cluster in the end",
  fc.property(plain, (life) => {
    const world = live(life, faults.plain);
    if (isWaitingForPermit(world)) {
      faults.plain.note("no permit");
      resume(world);
      const states = new Set(world.names.map((name) => world.disk(name).founding.type));
      expect([...states], "nothing is pledged without the first node's permit").toEqual([
        "unformed",
      ]);
    } else if (life.unpermitted.includes(0)) {
      faults.plain.note("late permit");
    }
    heal(world);
    const charter = world.formed("1");
    expect(charter?.founders).toHaveLength(life.count);
    for (const name of world.names) expect(world.formed(name), name).toEqual(charter);
    expect(world.reported).toEqual([]);
  }),
  { afterRuns: faults.plain.require(25, ["lose", "double", "crash", "no permit", "late permit"]) },
);

property(
  "nodes whose disks are wiped form one cluster, or report why they cannot",
  fc.property(wiped, (life) => {
    const world = live(life, faults.wiped);
    heal(world);
    for (const name of world.names) {
      const problems = world.forming(name)?.state.problems.size ?? 0;
      expect(
        [world.formed(name) !== undefined, world.exits.has(name), problems > 0],
        `${name} waits in silence`,
      ).toContain(true);
    }
    const clusters = new Set(world.names.flatMap((name) => world.formed(name)?.clusterId ?? []));
    expect(clusters.size, "the disks belong to at most one cluster").toBeLessThanOrEqual(1);
  }),
  { afterRuns: faults.wiped.require(25, ["lose", "double", "crash", "wipe"]) },
);

property(
  "nodes with different lists or duplicate ids never form a cluster without the pledge of each of its disks",
  fc.property(strange, (life) => {
    heal(live(life, faults.strange));
  }),
  { afterRuns: faults.strange.require(25, ["lose", "double", "crash"]) },
);

function isWaitingForPermit(world: FormingWorld): boolean {
  const { founding, hasPermit } = world.disk("1");
  return founding.type === "unformed" && !hasPermit;
}

function heal(world: FormingWorld): void {
  world.permit("1");
  resume(world);
}

/**
 * Restarts stopped processes and delivers all messages. This is done twice, because a late message
 * of a cluster whose disks were wiped may make a process exit again (I7.6).
 */
function resume(world: FormingWorld): void {
  for (const _ of ["first", "again"]) {
    for (const name of world.names) if (!world.isUp(name)) world.restart(name);
    world.settle();
    world.rounds(HEARD_TICKS + 4);
    checkExits(world);
  }
}

/** I7.6. A process exits by itself only if a cluster has formed without its disk. */
function checkExits(world: FormingWorld): void {
  for (const [name, { detail }] of world.exits) {
    const disk = world.disk(name).storageId;
    const isLeftOut = world.clusters.some(({ founders }) =>
      founders.every(({ storageId }) => storageId !== disk),
    );
    expect(isLeftOut, `${name} exits without a cause: ${detail}`).toBe(true);
  }
}

function live(
  { count, wipes, unpermitted, odd, double, acts }: Life,
  reached: Reached,
): FormingWorld {
  const ids = Array.from({ length: count }, (_, index) => index + 1);
  const world = new FormingWorld();
  for (const id of ids) {
    const differs = odd.find(([node]) => node % count === id - 1)?.[1];
    const isPermitted = !unpermitted.includes(id - 1);
    world.place(`${id}`, { id, list: listOfKind(id, ids, differs), isPermitted });
  }
  if (double !== undefined) {
    world.place("double", {
      id: 1 + (double % count),
      list: listed(...ids),
      address: "elsewhere:4000",
    });
  }
  for (const name of world.names) world.restart(name);
  for (const [type, at] of acts) {
    if (type === "wipe" && !wipes) continue;
    if (type === "crash" || type === "wipe") {
      onNode(world, at, (name) => world.isUp(name) && reached.note(type));
    } else if (world.net.length > 0) {
      reached.note(type);
    }
    ACTS[type](world, at);
    checkExits(world);
    world.net.splice(0, Math.max(0, world.net.length - NET_MAX));
  }
  return world;
}

function listOfKind(
  id: number,
  ids: readonly number[],
  differs: Life["odd"][number][1] | undefined,
): readonly ListedNode[] {
  const last = ids.filter((other) => other !== id).at(-1) ?? 0;
  switch (differs) {
    case undefined:
      return listed(...ids);
    case "fewer":
      return listed(...ids.filter((other) => other !== last));
    case "more":
      // M1: a node whose list has too many voters refuses to start.
      return ids.length < VOTERS_MAX ? listed(...ids, 9) : listed(...ids);
    case "elsewhere":
      return [
        ...listed(...ids.filter((other) => other !== last)),
        { id: last as NodeId, address: `not-${addressOf(last)}` },
      ];
    default:
      return differs satisfies never;
  }
}

function lossOf(world: FormingWorld, at: number): ((packet: Packet) => boolean) | undefined {
  const node = 1 + (at % world.names.length);
  if (at % 3 === 0) return ({ from }) => from.node === node;
  return at % 3 === 1 ? ({ to }) => to === node : undefined;
}

function onNode(world: FormingWorld, at: number, change: (name: string) => unknown): void {
  const name = world.names[(at >> 1) % world.names.length];
  if (name !== undefined) change(name);
}

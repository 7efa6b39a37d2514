/** The parts from which compound steps are built. */
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import type { Change } from "./callers.ts";
import { campaign, heal, partition } from "./faults.ts";
import { isAtRest } from "./liveness.ts";
import type { World } from "./world.ts";

interface Work {
  readonly proposals: number;
  readonly changes?: readonly Change[];
}

export function elect(world: World, candidate: ClusterNode, hops?: number): void {
  campaign(world, candidate);
  world.flow(hops);
}

/** Sends the leader one request at a time. The nodes in `compacting` take snapshots in between. */
export function completeWork(
  world: World,
  { proposals, changes = [] }: Work,
  compacting: readonly ClusterNode[] = [],
): void {
  for (const { turn } of compacting) turn?.wantSnapshot();
  for (let done = 0; done < proposals; done++) {
    world.callers.propose(world.leader);
    world.flow();
    for (const { turn } of compacting) turn?.wantSnapshot();
  }
  for (const change of changes) {
    const { leader, checker } = world;
    world.callers.configure(leader, change);
    world.flow();
    world.waitUntil(3, () => checker.listOpenRequests(leader.id).length === 0);
  }
}

/** Gives a node all the requests together. */
export function beginWork(
  { callers, dice }: World,
  node: ClusterNode,
  { proposals, changes = [] }: Work,
): void {
  for (let done = 0; done < proposals; done++) callers.propose(node);
  for (const change of changes) {
    callers.configure(node, change);
    // This proposal must wait for the change (M3).
    if (!dice.isOneIn(3)) callers.propose(node);
  }
}

/** Cuts a group off when the leader's new entries have travelled for `reach` hops. */
export function interruptWork(
  world: World,
  work: Work & { readonly reach?: number },
  group: readonly ClusterNode[],
): void {
  beginWork(world, world.leader, work);
  world.flow(work.reach ?? 0);
  partition(world, group);
  world.flow();
}

/** Lets up to this many ticks pass. Further ticks of a cluster at rest would only cost time. */
export function settle(world: World, ticks: number): void {
  world.waitUntil(ticks, () => isAtRest(world));
}

/** Restores a leader if the case has calm starts. Most compound steps do little without one. */
export function calmDown(world: World): void {
  if (world.habits.has("calm-starts")) restoreLeader(world);
}

export function restoreLeader(world: World): void {
  heal(world);
  world.flow();
  if (world.leader.turn?.replica.leading === undefined) elect(world, world.pickVoterOutside([]));
  settle(world, 2);
}

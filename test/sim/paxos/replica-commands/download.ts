/** A step in which a node needs a snapshot, and a fault strikes during its transfer. */
import * as fc from "fast-check";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import { type Act, perform } from "./acts.ts";
import type { Change } from "./callers.ts";
import { partition, reconnect, repair, restart } from "./faults.ts";
import type { Moment } from "./moments.ts";
import { count, defineStep, nameWork } from "./step.ts";
import { restoreLeader, settle } from "./work.ts";
import type { World } from "./world.ts";

/** Each strikes either the source or the receiver, whichever reaches the moment. */
const TRANSFER_FAULTS: readonly (readonly [Moment, Act])[] = [
  ["sends snapshot-request", "gets a read"],
  ["sends snapshot-request", "campaigns"],
  ["sends snapshot-request", "faces another voter's campaign"],
  ["sends snapshot-request", "has its snapshot work stall"],
  ["sends snapshot-request", "has its disk stall"],
  ["sends snapshot-request", "has its links repaired"],
  ["sends fetch-reply", "has its newest snapshot damaged"],
  ["sends snapshot-chunk", "is cut off"],
  ["sends snapshot-chunk", "has its snapshot work stall"],
  ["receives a snapshot", "restarts, and loses its write in flight"],
  ["receives a snapshot", "is repaired"],
  ["sends snapshot-request", "takes a snapshot"],
  ["receives a snapshot", "restarts after its write in flight"],
];

export function anyDownload(changes: fc.Arbitrary<readonly Change[]>) {
  return defineStep(
    {
      proposals: fc.integer({ min: 1, max: 4 }),
      changes,
      later: fc.constantFrom(0, 0, 2),
      snapshots: fc.constantFrom(2, 3, 7),
      hasBacklog: fc.constantFrom(false, false, true),
      fault: fc.constantFrom(...TRANSFER_FAULTS),
      ticks: fc.constantFrom(3, 4, 5, 12),
    },
    ({ hasBacklog, proposals, changes, later, snapshots, fault: [moment, act], ticks }) =>
      `All faults end. One follower stores ${nameWork(proposals, changes)}, and is cut off. ` +
      `The others decide these entries and ${later} more, ` +
      `and take a snapshot after each of the first ${snapshots}. ` +
      (hasBacklog
        ? "The follower restarts, and one read of its log lasts until a snapshot arrives. "
        : "") +
      `For up to ${count(ticks, "tick")}, the follower then gets only heartbeats, facts and snapshots, ` +
      `and nothing from the leader. The next time that a node ${moment}, it ${act}. ` +
      "All links then work again, and the follower is repaired.",
    (world, { hasBacklog, proposals, changes, later, snapshots, fault: [moment, act], ticks }) => {
      restoreLeader(world);
      const { leader, network, callers, checker } = world;
      const node = world.pickVoterOutside([leader]);
      const propose = () => callers.propose(leader);
      const requests = [
        ...Array(proposals).fill(propose),
        ...changes.map((change) => () => callers.configure(leader, change)),
      ];
      const deliveries = requests.map((request) => sendOnlyTo(world, node, request));
      partition(world, [node]);
      for (const [at, addEntry] of [...deliveries, ...Array(later).fill(propose)].entries()) {
        addEntry();
        world.flow();
        for (const other of world.nodes) {
          if (other !== node && at < snapshots) other.turn?.wantSnapshot();
        }
      }
      world.wait(2);

      if (hasBacklog) {
        node.readsLittle = true;
        restart(world, node, "kept");
        world.traps.set("receives a snapshot", ({ jobs }) => jobs?.logReads.shift()?.());
        perform(world, node, "has its log reads stall");
      }
      partition(world, [node], "leaky");
      const { isCut } = network;
      network.isCut = (waiting) =>
        isCut(waiting) || (waiting.from === world.leader.id && waiting.to === node.id);
      world.traps.set(moment, (struck) => perform(world, struck, act));
      world.waitUntil(ticks, () => node.turn?.appliedThrough === checker.history.chosen.tip.slot);

      reconnect(world);
      settle(world, 3);
      repair(world, node);
      world.flow();
    },
  );
}

/** @returns a function that delivers the entries of this request to the other nodes */
function sendOnlyTo(world: World, { id }: ClusterNode, request: () => void): () => void {
  const { network } = world;
  network.isCut = ({ from }) => from === id;
  network.isDelayed = ({ to, message }) => message.type === "accept" && to !== id;
  request();
  world.flow();
  const accepts = network.delayed.splice(0).filter(({ from }) => from !== id);
  network.release();
  return () => {
    for (const accept of accepts) world.deliver(accept);
  };
}

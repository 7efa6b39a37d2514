/**
 * A step in which a leader loses track of its open proposals. The other nodes decide or replace
 * them, and compact their logs, so the old leader returns to a snapshot that may end among them.
 */
import * as fc from "fast-check";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import { abandonProposals } from "./acts.ts";
import { partition, reconnect, restart } from "./faults.ts";
import { anyChange, count, defineStep, nameWork } from "./step.ts";
import type { Twist } from "./twist.ts";
import { beginWork, completeWork, elect, restoreLeader, settle } from "./work.ts";
import type { World } from "./world.ts";

/** What reaches the old leader from the new one. Until a `sync` does, it asks the others for facts. */
const RETURNS = { "only a prepare": /^prepare$/, nothing: /^$/, everything: /^/ };
type Return = keyof typeof RETURNS;

const ENDINGS = {
  continues: () => undefined,
  aborts: abandonProposals,
  compacts: (_: World, node: ClusterNode) => node.turn?.wantSnapshot(),
  restarts: (world: World, node: ClusterNode) => restart(world, node, "kept"),
};
type Ending = keyof typeof ENDINGS;

export function anyAbsence(twist: fc.Arbitrary<Twist>) {
  const changes = fc.oneof(fc.constant([]), fc.tuple(anyChange));
  return defineStep(
    {
      proposals: fc.integer({ min: 10, max: 20 }),
      changes,
      /** The proposals that follow, and reach no node. */
      unsent: fc.constantFrom(0, 2, 2),
      laterProposals: fc.constantFrom(0, 0, 2),
      laterChanges: changes,
      snapshots: fc.constantFrom(0, 7, 8, 9, 10, 11, 30),
      returns: fc.constantFrom<Return[]>(
        "only a prepare",
        "only a prepare",
        ...(Object.keys(RETURNS) as Return[]),
      ),
      /** What happens to the old leader or its callers, before its first fact arrives or just after that. */
      ending: fc.constantFrom<Ending[]>("continues", "continues", "aborts", "compacts", "restarts"),
      endsEarly: fc.boolean(),
      twist: fc.option(twist, { nil: undefined, freq: 2 }),
    },
    (drawn) =>
      `All faults end. The leader stops receiving, and begins ${nameWork(drawn.proposals, drawn.changes)}. ` +
      `It is cut off, and gets ${count(drawn.unsent, "proposal")}. Another voter is elected, and ` +
      `completes ${nameWork(drawn.laterProposals, drawn.laterChanges)}. The others take a snapshot ` +
      `after each of the first ${drawn.snapshots} entries. The old leader steps down. For up to 12 ticks, it gets ${drawn.returns} from the new one.` +
      `${drawn.twist?.describe("the old leader") ?? ""}` +
      ` It ${drawn.ending} ${drawn.endsEarly ? "before" : "after"} that. All links then work again.`,
    (world, drawn) => {
      restoreLeader(world);
      const { leader, network } = world;
      if (drawn.ending === "compacts") {
        // The next snapshot then compacts the log to this one.
        completeWork(world, { proposals: 1 }, [leader]);
        world.wait(2);
        completeWork(world, { proposals: 1 });
      }
      const decided = leader.turn?.replica.decidedThrough ?? 0;
      partition(world, [leader], "in");
      beginWork(world, leader, drawn);
      world.flow();
      partition(world, [leader]);
      beginWork(world, leader, { proposals: drawn.unsent });
      world.takeSnapshotsThrough(decided + drawn.snapshots, world.listOthers(leader), () => {
        elect(world, world.pickVoterOutside([leader]));
        completeWork(world, { proposals: drawn.laterProposals, changes: drawn.laterChanges });
        world.wait(2);
        world.waitUntil(45, () => leader.turn?.replica.leading === undefined, [leader]);

        const passes = RETURNS[drawn.returns];
        network.isCut = ({ from, to, message }) =>
          from === world.leader.id && to === leader.id && !passes.test(message.type);
        drawn.twist?.run(world, leader);
        world.waitUntil(2, () => leader.disk.image.promised.node !== leader.id);
        if (drawn.endsEarly) ENDINGS[drawn.ending](world, leader);
        world.waitUntil(12, () => (leader.turn?.replica.decidedThrough ?? 0) > decided);
      });
      if (!drawn.endsEarly) ENDINGS[drawn.ending](world, leader);
      reconnect(world);
      settle(world, 3);
    },
  );
}

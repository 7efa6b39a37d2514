/**
 * A step in which a leader's entries reach only a few nodes, and the next quorum may miss them. In a
 * series of these steps, an entry can vanish from one log, survive in another, and be decided later.
 */
import * as fc from "fast-check";
import { sameBallot } from "../../../../src/paxos/core/model/ballot.ts";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import { abandonProposals } from "./acts.ts";
import { count, defineStep } from "./step.ts";
import type { Twist } from "./twist.ts";
import { beginWork, elect } from "./work.ts";
import type { World } from "./world.ts";

type Group = "no node" | "the old leader" | "one other voter" | "every node";

export function anySuccession(twist: fc.Arbitrary<Twist>) {
  return defineStep(
    {
      // The old leader refuses to promise for `graceTicks` after its own last promise (P1).
      ticks: anyOf([1, 0], [7, 4]),
      isUninformed: anyOf([1, false], [7, true]),
      proposals: fc.constantFrom(0, 1, 1, 2, 2, 3),
      reached: anyOf<Group>(
        [1, "no node"],
        [6, "the old leader"],
        [5, "one other voter"],
        [3, "every node"],
      ),
      impatient: anyOf<Group>([1, "no node"], [5, "the old leader"], [1, "one other voter"]),
      twist: fc.option(twist, { nil: undefined, freq: 2 }),
    },
    ({ ticks, isUninformed, proposals, reached, impatient, twist }) =>
      `The leader's clock advances by ${count(ticks, "tick")}. Another voter campaigns` +
      `${isUninformed ? ", and the promises of the nodes in step with the old leader are late" : ""}. ` +
      `It gets ${count(proposals, "proposal")}, and its entries reach ${reached}. ` +
      `The callers of ${impatient} abandon their proposals.${twist?.describe("the old leader") ?? ""}`,
    (world, { ticks, isUninformed, proposals, reached, impatient, twist }) => {
      const { leader, network } = world;
      for (let tick = 0; tick < ticks; tick++) world.cluster.tick(leader);
      world.flow();
      const late = isUninformed ? listMinorityInStep(world) : [];
      const candidate = world.pickVoterOutside([leader, ...late]);
      const groups: Record<Group, readonly ClusterNode[]> = {
        "no node": [],
        "the old leader": [leader],
        "one other voter": [world.pickVoterOutside([leader, candidate])],
        "every node": world.nodes,
      };
      network.isCut = ({ from, to, message }) =>
        "base" in message && !(from === candidate.id && groups[reached].includes(world.find(to)));
      network.isDelayed = ({ from, message }) =>
        message.type === "promise" && late.includes(world.find(from));
      elect(world, candidate);
      network.release();
      world.flow();
      beginWork(world, candidate, { proposals });
      world.flow();
      for (const node of groups[impatient]) abandonProposals(world, node);
      twist?.run(world, leader);
    },
  );
}

/** The leader and the nodes that have its entries, or none if a quorum needs one of them. */
function listMinorityInStep({ nodes, leader }: World): ClusterNode[] {
  const { accepted } = leader.disk.image;
  const inStep = nodes.filter(({ disk }) => sameBallot(disk.image.accepted, accepted));
  return 2 * inStep.length < nodes.length ? inStep : [];
}

function anyOf<T>(...values: (readonly [weight: number, value: T])[]): fc.Arbitrary<T> {
  return fc.oneof(...values.map(([weight, value]) => ({ weight, arbitrary: fc.constant(value) })));
}

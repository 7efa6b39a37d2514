/** A further fault at the point of a compound step at which the nodes differ most. */
import * as fc from "fast-check";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import { type Act, perform } from "./acts.ts";
import type { MessageType } from "./network.ts";
import type { World } from "./world.ts";

export interface Twist {
  /** A sentence with a leading space, or an empty string. */
  describe(subject: string): string;
  /** @param subject the node that the step is about */
  run(world: World, subject: ClusterNode): void;
}

const NO_TWIST: Twist = { describe: () => "", run: () => undefined };

const anyLoss = fc
  .constantFrom<MessageType[]>(
    "sync",
    "sync",
    "sync",
    "promise",
    "accept",
    "fetch-reply",
    "snapshot-chunk",
  )
  .map(
    (type): Twist => ({
      describe: () => ` The next ${type} to each node will be lost.`,
      run: ({ network }) => network.loseNext(type),
    }),
  );

export function anyTwistOf(anyAct: fc.Arbitrary<Act>): fc.Arbitrary<Twist> {
  const target = fc.constantFrom("the subject", "the leader", "another voter", "every other node");
  const anyStrike = fc.record({ act: anyAct, target }).map(
    ({ act, target }): Twist => ({
      describe: (subject) => ` Then ${target === "the subject" ? subject : target} ${act}.`,
      run(world, subject) {
        const nodes = {
          "the subject": [subject],
          "the leader": [world.leader],
          "another voter": [world.pickVoterOutside([subject, world.leader])],
          "every other node": world.listOthers(subject),
        };
        for (const node of nodes[target]) perform(world, node, act);
      },
    }),
  );
  return fc.oneof(
    { withCrossShrink: true },
    { weight: 1, arbitrary: fc.constant(NO_TWIST) },
    { weight: 1, arbitrary: anyLoss },
    { weight: 3, arbitrary: anyStrike },
  );
}

/** Steps with several faults in an order that independent draws would rarely produce. */
import * as fc from "fast-check";
import { type Act, perform } from "./acts.ts";
import type { Change } from "./callers.ts";
import { crash, partition, reconnect, restart } from "./faults.ts";
import type { Moment } from "./moments.ts";
import {
  anyFew,
  anyGroup,
  anyHops,
  anyNode,
  anyProposals,
  count,
  defineStep,
  describeHops,
  nameNodes,
  nameWork,
} from "./step.ts";
import type { Twist } from "./twist.ts";
import {
  beginWork,
  calmDown,
  completeWork,
  elect,
  interruptWork,
  restoreLeader,
  settle,
} from "./work.ts";
import type { Who } from "./world.ts";

type AnyChanges = fc.Arbitrary<readonly Change[]>;
type AnyTwist = fc.Arbitrary<Twist>;

/** The hops that entries travel before a partition: none, to the followers, or there and back. */
const anyReach = fc.constantFrom(0, 0, 1, 2, 2, 3, 4);

export function anyWork(changes: AnyChanges) {
  return defineStep(
    { proposals: anyProposals, changes },
    ({ proposals, changes }) => `The leader completes ${nameWork(proposals, changes)}.`,
    (world, work) => completeWork(world, work),
  );
}

export function anyInterruption(changes: AnyChanges) {
  return defineStep(
    { proposals: anyProposals, changes, reach: anyReach, group: anyGroup },
    ({ proposals, changes, reach, group }) =>
      `The leader begins ${nameWork(proposals, changes)}. ` +
      `After ${count(reach, "hop")}, a partition cuts off ${nameNodes(...group)}.`,
    (world, { group, ...work }) => interruptWork(world, work, world.findAll(group)),
  );
}

export function anyDeposal(changes: AnyChanges, twist: AnyTwist) {
  return defineStep(
    {
      proposals: anyProposals,
      changes,
      reach: anyReach,
      friends: anyFew,
      hops: anyHops,
      isBrief: fc.boolean(),
      twist,
    },
    ({ proposals, changes, reach, friends, hops, isBrief, twist }) =>
      `The leader begins ${nameWork(proposals, changes)}. After ${count(reach, "hop")}, ` +
      `a partition cuts off ${nameNodes("the leader", ...friends)}, and another voter campaigns. ` +
      `${describeHops(hops)}${isBrief ? " The partition ends." : ""}` +
      twist.describe("the old leader"),
    (world, { friends, hops, isBrief, twist, ...work }) => {
      calmDown(world);
      const { leader } = world;
      const group = [leader, ...world.findAll(friends)];
      interruptWork(world, work, group);
      elect(world, world.pickVoterOutside(group), hops);
      if (isBrief) reconnect(world);
      twist.run(world, leader);
      if (isBrief) world.wait(1);
    },
  );
}

export function anyTransfer(twist: AnyTwist) {
  return defineStep(
    {
      proposals: fc.constantFrom(0, 0, 2),
      hops: fc.constantFrom(0, 0, 1, 2, 3, 4),
      twist,
      ticks: fc.nat(8),
    },
    ({ proposals, hops, twist, ticks }) =>
      `The leader begins ${count(proposals, "proposal")} and a transfer. ${describeHops(hops)}` +
      `${twist.describe("the old leader")} Up to ${count(ticks, "tick")} pass.`,
    (world, { proposals, hops, twist, ticks }) => {
      restoreLeader(world);
      const { leader } = world;
      beginWork(world, leader, { proposals });
      world.callers.transfer(leader);
      world.flow(hops);
      twist.run(world, leader);
      settle(world, ticks);
    },
  );
}

export function anyReturn(changes: AnyChanges, twist: AnyTwist) {
  const act = fc.constantFrom<Act[]>(
    "gets a read",
    "has its disk stall",
    "has its log reads stall",
    "has its snapshot work stall",
  );
  return defineStep(
    {
      act,
      proposals: anyProposals,
      changes,
      reach: anyReach,
      later: fc.nat(3),
      isCompacted: fc.boolean(),
      twist,
    },
    ({ act, proposals, changes, reach, later, isCompacted, twist }) =>
      `The leader ${act}, begins ${nameWork(proposals, changes)}, ` +
      `and is cut off after ${count(reach, "hop")}. ` +
      `It returns when a new leader has completed ${count(later, "proposal")}` +
      `${isCompacted ? ", and the others have compacted their logs" : ""}.` +
      twist.describe("the old leader"),
    (world, { act, later, isCompacted, twist, ...work }) => {
      calmDown(world);
      const { leader } = world;
      perform(world, leader, act);
      interruptWork(world, work, [leader]);
      elect(world, world.pickVoterOutside([leader]));
      completeWork(world, { proposals: later }, isCompacted ? world.listOthers(leader) : []);
      world.wait(2);
      reconnect(world);
      twist.run(world, leader);
      settle(world, 5);
    },
  );
}

export function anyLag(changes: AnyChanges, twist: AnyTwist) {
  return defineStep(
    {
      group: anyGroup,
      proposals: anyProposals,
      changes,
      absent: anyFew,
      twist,
      campaigns: fc.constantFrom(false, true, true),
    },
    ({ group, proposals, changes, absent, twist, campaigns }) =>
      `A partition cuts off ${nameNodes(...group)}, ` +
      `while the others complete ${nameWork(proposals, changes)}. ` +
      `It then cuts off ${nameNodes(...absent)} instead.${twist.describe("the first lagging node")} ` +
      `The first lagging node ${campaigns ? "campaigns" : "has time to catch up"}.`,
    (world, { group, absent, twist, campaigns, ...work }) => {
      calmDown(world);
      const lagging = world.findAll(group);
      const [first = world.leader] = lagging;
      partition(world, lagging);
      if (lagging.includes(world.leader)) elect(world, world.pickVoterOutside(lagging));
      completeWork(world, work);
      partition(world, world.findAll(absent));
      twist.run(world, first);
      if (campaigns) elect(world, first);
      else settle(world, 5);
    },
  );
}

/** Leaders that decide little or nothing leave logs with several layers of undecided entries. */
export function anyChurn(changes: AnyChanges, twist: AnyTwist) {
  const leadership = fc.record({
    candidate: fc.constantFrom<Who[]>(
      1,
      2,
      3,
      "the leader",
      "the latest victim",
      "the latest victim",
    ),
    absent: fc.constantFrom<Who[][]>([], [2], [3], ["the leader"]),
    proposals: fc.nat(3),
    reached: fc.subarray([1, 2, 3, 4, 5], { maxLength: 1 }),
  });
  return defineStep(
    {
      proposals: fc.nat(3),
      changes,
      leaderships: fc.array(leadership, { minLength: 1, maxLength: 4 }),
      twist,
    },
    ({ proposals, changes, leaderships, twist }) =>
      [
        `All faults end, and the leader begins ${nameWork(proposals, changes)}, which reach no node.`,
        ...leaderships.map(
          ({ candidate, absent, proposals, reached }) =>
            `${nameNodes(candidate)} campaigns while ${nameNodes(...absent)} is cut off (unless that is itself), ` +
            `and gets ${count(proposals, "proposal")}. Its entries reach ${nameNodes(...reached)}.`,
        ),
        `All links work again.${twist.describe("the first leader")}`,
      ].join(" "),
    (world, { leaderships, twist, ...work }) => {
      restoreLeader(world);
      const { leader, network } = world;
      interruptWork(world, work, [leader]);
      for (const { candidate, absent, proposals, reached } of leaderships) {
        const node = world.find(candidate);
        partition(
          world,
          world.findAll(absent).filter((each) => each !== node),
        );
        const { isCut } = network;
        network.isCut = (waiting) =>
          isCut(waiting) || ("base" in waiting.message && !reached.includes(waiting.to));
        elect(world, node);
        beginWork(world, node, { proposals });
        world.flow();
      }
      reconnect(world);
      twist.run(world, leader);
      settle(world, 5);
    },
  );
}

/** A fault strikes the candidate or a promiser in one phase of an election. */
export const anyStumble = defineStep(
  {
    proposals: fc.integer({ min: 1, max: 3 }),
    moment: fc.constantFrom<Moment[]>(
      "sends prepare",
      "sends promise",
      "sends fetch-request",
      "sends fetch-request",
      "sends fetch-reply",
      "becomes a leader",
    ),
    act: fc.constantFrom<Act[]>(
      "receives old messages again",
      "campaigns",
      "faces another voter's campaign",
      "has its disk stall",
      "runs out of disk space",
      "restarts, and loses its write in flight",
    ),
  },
  ({ proposals, moment, act }) =>
    `All faults end. A follower misses ${count(proposals, "proposal")}, and campaigns. ` +
    `The next time that a node ${moment}, it ${act}.`,
  (world, { proposals, moment, act }) => {
    restoreLeader(world);
    const node = world.pickVoterOutside([world.leader]);
    interruptWork(world, { proposals }, [node]);
    partition(world, []);
    world.traps.set(moment, (struck) => perform(world, struck, act));
    elect(world, node);
  },
);

/** Two processes of one node make the same requests, so the replies to the first fit the second. */
export const anyRepetition = defineStep(
  { proposals: fc.nat(2) },
  ({ proposals }) =>
    "All faults end. Twice in a row, the same follower is down while the leader completes " +
    `${count(proposals, "proposal")}, restarts, and gets a read.`,
  (world, work) => {
    restoreLeader(world);
    const node = world.pickVoterOutside([world.leader]);
    for (let round = 0; round < 2; round++) {
      crash(world, node, "lost");
      completeWork(world, work);
      restart(world, node, "lost");
      world.wait(1);
      world.callers.read(node);
      world.flow();
    }
  },
);

/** A fault that lasts until the nodes' own timeouts respond to it. */
export function anyOutage(act: fc.Arbitrary<Act>) {
  return defineStep(
    { who: fc.oneof(fc.constant("the leader" as const), anyNode), act, ticks: fc.nat(14) },
    ({ who, act, ticks }) =>
      `${nameNodes(who)} ${act}. The leader gets a proposal, and up to ${count(ticks, "tick")} pass.`,
    (world, { who, act, ticks }) => {
      calmDown(world);
      perform(world, world.find(who), act);
      world.callers.propose(world.leader);
      settle(world, ticks);
    },
  );
}

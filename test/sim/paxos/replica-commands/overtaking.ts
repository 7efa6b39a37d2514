/**
 * A step in which two nodes are in an exchange while the others elect a leader. One of the two then
 * knows entries from a higher ballot than any that the other has seen.
 */
import * as fc from "fast-check";
import type { ClusterNode } from "../../../support/paxos/paxos-cluster.ts";
import { campaign, partition, restart } from "./faults.ts";
import { count, defineStep } from "./step.ts";
import { completeWork, elect, interruptWork, restoreLeader } from "./work.ts";
import type { World } from "./world.ts";

/**
 * How each exchange begins, and the message that is held back. Before it, both nodes have `shared`
 * undecided entries, and the leader has `unsent` more. Most other combinations cause no conflict.
 */
const EXCHANGES = [
  { begins: "The leader gets a proposal", message: "accept", shared: 0, unsent: 0 },
  { begins: "The leader gets a proposal", message: "accept", shared: 5, unsent: 0 },
  { begins: "The follower restarts", message: "sync", shared: 1, unsent: 2 },
  { begins: "The leader campaigns", message: "sync", shared: 0, unsent: 0 },
  { begins: "The leader campaigns", message: "prepare", shared: 0, unsent: 4 },
  { begins: "The follower campaigns", message: "prepare", shared: 1, unsent: 0 },
  { begins: "The follower campaigns", message: "fetch-request", shared: 0, unsent: 1 },
  { begins: "The follower campaigns", message: "fetch-request", shared: 0, unsent: 3 },
  { begins: "The follower campaigns", message: "fetch-request", shared: 1, unsent: 2 },
] as const;
type Exchange = (typeof EXCHANGES)[number];

interface Cast {
  readonly sender: ClusterNode;
  readonly receiver: ClusterNode;
  /** Completes the sender's quorum, and then leads the others. */
  readonly third: ClusterNode;
}

export const anyOvertaking = defineStep(
  {
    missed: fc.constantFrom(0, 0, 0, 2),
    exchange: fc.constantFrom(...EXCHANGES),
    passing: fc.constantFrom(0, 0, 0, 0, 1),
    later: fc.constantFrom(0, 0, 1, 3),
    isCompacted: fc.constantFrom(false, false, false, true),
    isDiskStalled: fc.constantFrom(false, false, false, true),
  },
  ({ isCompacted, missed, exchange, passing, later, isDiskStalled }) =>
    `All faults end. The leader sends ${count(missed, "proposal")} to all but one follower, ` +
    `${exchange.shared} only to that follower, and ${exchange.unsent} to no node. ${exchange.begins}, ` +
    `and the ${passing === 0 ? "first" : "second"} ${exchange.message} between them is held back. ` +
    `The others elect a leader, which completes ${count(later, "proposal")}` +
    `${isCompacted ? ", and they compact their logs" : ""}. ` +
    `The receiver learns these entries${isDiskStalled ? " while its disk stalls" : ""}, ` +
    "and then gets the message.",
  (world, { isCompacted, missed, exchange, passing, later, isDiskStalled }) => {
    restoreLeader(world);
    const { leader, network } = world;
    const follower = world.pickVoterOutside([leader]);
    const pair = [leader, follower] as const;
    const [sender, receiver] =
      exchange.begins === "The follower campaigns" ? [follower, leader] : pair;
    const cast = { sender, receiver, third: world.pickVoterOutside(pair) };
    interruptWork(world, { proposals: missed }, [follower]);
    interruptWork(world, { proposals: exchange.shared }, pair);
    interruptWork(world, { proposals: exchange.unsent }, [leader]);
    const delayedEarlier = network.delayed.splice(0);
    beginExchange(world, cast, exchange, passing);
    receiver.held = isDiskStalled;
    overtake(world, cast, later, isCompacted);
    partition(world, pair);
    network.release();
    network.delayed = delayedEarlier;
    receiver.held = false;
    world.flow();
  },
);

/** @param passing how many messages of the exchange's type arrive before one is held back */
function beginExchange(
  world: World,
  { sender, receiver, third }: Cast,
  { begins, message: type }: Exchange,
  passing: number,
): void {
  const pair = [sender, receiver];
  let seen = 0;
  world.network.isDelayed = ({ from, to, message }) => {
    if (from === sender.id && to === third.id) return message.type === "sync";
    if (from !== sender.id || to !== receiver.id || message.type !== type) return false;
    seen += 1;
    return seen > passing;
  };
  const isCampaign = begins.endsWith("campaigns");
  partition(world, isCampaign ? [...pair, third] : pair);
  // P3: the promise then has no entries, so that the candidate must fetch them.
  if (type === "fetch-request") {
    world.put(receiver, { type: "lane-stalled", peer: sender.id, stalled: true });
  }
  if (isCampaign) campaign(world, sender);
  else if (type === "accept") world.callers.propose(sender);
  else restart(world, receiver, "kept");
  world.flow();
  if (!isCampaign) world.waitUntil(3, () => seen > passing, pair);
}

/** Unless the others need the receiver for a quorum, it learns their facts but not their ballot. */
function overtake(
  world: World,
  { sender, receiver, third }: Cast,
  proposals: number,
  isCompacted: boolean,
): void {
  const isNeeded = (third.turn?.replica.state.voters.length ?? 0) < 5;
  const apart = isNeeded ? [sender] : [sender, receiver];
  world.network.isDelayed = ({ from, to }) => from === sender.id || to === sender.id;
  partition(world, apart);
  elect(world, third);
  completeWork(world, { proposals }, isCompacted ? world.listOthers(...apart) : []);
  if (isNeeded) return;
  partition(world, apart, "leaky");
  const { chosen } = world.checker.history;
  const hasLearned = () => receiver.turn?.replica.decidedThrough === chosen.tip.slot;
  world.waitUntil(6, hasLearned, world.listOthers(sender));
}

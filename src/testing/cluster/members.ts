/**
 * Membership changes in a simulated cluster, as an operator would make them, and the failures that
 * occur during them.
 */
import type { NodeId } from "../../lib/base/ids.ts";
import type { Prng } from "../../lib/base/prng.ts";
import type { Configuration, Member, MemberChange } from "../../paxos/core/model/configuration.ts";
import type { RequestNumber } from "../../paxos/core/model/effects.ts";
import type { Cluster } from "./cluster.ts";
import type { Fault, ScheduledFault } from "./fault.ts";
import type { SimulatedProcess } from "./process.ts";

type ChangeFault = Extract<Fault, { readonly type: "change" }>;

const GROWING = ["add-learner", "add-learner", "promote", "promote", "promote"] as const;
const ANY = [...GROWING, "demote", "remove", "remove", "set-address"] as const;
/** Chance that a cluster with fewer than three voters grows next. */
const GROWS = 0.85;
/** The probability that the leader or the new node fails during a change. */
const DISTURBED = 0.4;
/**
 * The probability that a voter is instead down long enough to miss many changes, and the duration
 * in election timeouts.
 */
const AWAY = { chance: 0.25, least: 10, most: 50 };
/**
 * The interval (in election timeouts) and maximum count of the operator's polls for a new leader.
 */
const POLLS = { every: 0.5, most: 12 };

/** Draws a change, and sometimes the failure of a node that takes part in it. */
export function drawChange(
  { leader, now }: Cluster,
  prng: Prng,
  electionUs: number,
): readonly ScheduledFault[] {
  const configuration = leader?.turn.replica.state.configuration;
  const voters = configuration?.members.filter(({ role }) => role === "voter") ?? [];
  const change = prng.pick(voters.length < 3 && prng.chance(GROWS) ? GROWING : ANY);
  const first = {
    atUs: now,
    fault: { type: "change", change, pick: prng.below(2 ** 16) } as const,
  };
  const isDisturbed = prng.chance(DISTURBED);
  const atUs = now + 1 + prng.below(electionUs);
  const forUs = prng.below(2 * electionUs);
  const type = prng.pick(["crash", "crash", "pause"] as const);
  if (!isDisturbed || leader === undefined || configuration === undefined) return [first];
  const other = voters[prng.below(voters.length)]?.id ?? leader.node;
  if (prng.chance(AWAY.chance) && voters.length > 2 && other !== leader.node) {
    const awayUs = electionUs * (AWAY.least + prng.below(AWAY.most - AWAY.least));
    return [first, { atUs, fault: { type: "crash", node: other, forUs: awayUs } }];
  }
  const target = changeOf(configuration, first.fault)?.id;
  // Leadership is transferred to the departing member, which then decides the change itself (M4).
  if ((change === "remove" || change === "demote") && target !== leader.node && forUs % 2 === 0) {
    return [first, { atUs: now + 1, fault: { type: "transfer", node: leader.node, to: target } }];
  }
  const node = change === "add-learner" ? configuration.nextNodeId : leader.node;
  return [first, { atUs, fault: { type, node, forUs } }];
}

/**
 * Requests a membership change from the leader.
 * @param isOver whether the operator has stopped making changes
 * @returns false if there is no leader, or no member to which the change applies
 */
export function changeMembers(
  cluster: Cluster,
  fault: ChangeFault,
  isOver: () => boolean,
): boolean {
  const { leader } = cluster;
  if (leader === undefined) return false;
  const { configuration } = leader.turn.replica.state;
  const change =
    fault.change === "add-learner"
      ? addLearner(cluster, configuration)
      : changeOf(configuration, fault);
  if (change === undefined) return false;
  if ("id" in change && change.id === leader.node && change.type !== "set-address") {
    handOver(cluster, leader, change, isOver);
  } else {
    configure(cluster, leader, change);
  }
  return true;
}

function configure(cluster: Cluster, process: SimulatedProcess, change: MemberChange): void {
  cluster.note(process.index, "change of members", change);
  const input = { type: "configure", id: 0 as RequestNumber, change } as const;
  cluster.at(cluster.now, { type: "input", process, input });
}

/**
 * M2. A leader never removes itself. Another node takes over first and then receives the request.
 */
function handOver(
  cluster: Cluster,
  process: SimulatedProcess,
  change: MemberChange,
  isOver: () => boolean,
): void {
  const input = { type: "transfer", id: 0 as RequestNumber, to: undefined } as const;
  cluster.note(process.index, "hands over to be removed");
  cluster.at(cluster.now, { type: "input", process, input });
  const everyUs = Math.ceil(POLLS.every * cluster.options.electionTicks * process.tickUs);
  const poll = (left: number): void => {
    const { leader } = cluster;
    if (isOver()) return;
    if (leader !== undefined && leader.node !== process.node) {
      return configure(cluster, leader, change);
    }
    if (left > 0) cluster.at(cluster.now + everyUs, { type: "call", run: () => poll(left - 1) });
  };
  cluster.at(cluster.now + everyUs, { type: "call", run: () => poll(POLLS.most) });
}

/** Starts the next node, which has joined through the leader, and adds it. */
function addLearner(cluster: Cluster, configuration: Configuration): MemberChange | undefined {
  const id = configuration.nextNodeId;
  const node = cluster.nodes[id - 1];
  if (node === undefined) return undefined;
  node.disk.introduction ??= configuration;
  cluster.start(node.index);
  return { type: "add-learner", storageId: node.disk.storageId, address: `node-${id}` };
}

function changeOf(
  { members, version }: Configuration,
  { change, pick }: ChangeFault,
): Exclude<MemberChange, { readonly type: "add-learner" }> | undefined {
  const applies = ({ role }: Member): boolean =>
    change === "remove" ||
    change === "set-address" ||
    (change === "promote") === (role === "learner");
  const possible = members.filter(applies);
  const id: NodeId | undefined = possible[pick % possible.length]?.id;
  if (id === undefined || change === "add-learner") return undefined;
  return change === "set-address"
    ? { type: change, id, address: `node-${id}-${version}` }
    : { type: change, id };
}

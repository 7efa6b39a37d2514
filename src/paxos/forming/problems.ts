/**
 * What keeps a cluster from forming, as texts for operators. Each names both sides and what to do
 * (rule I7.8).
 */
import type { NodeId } from "../../base/ids.ts";
import type { Charter } from "./charter.ts";
import { listText } from "./member-list.ts";
import type { ListedNode } from "./messages.ts";

/**
 * The node goes on waiting with the first four, which an operator can resolve, and must exit with
 * the others.
 */
export type FormingFault =
  /** A node was started with another list. */
  | "other-list"
  /** One node was seen with two disks. */
  | "two-disks"
  /** A pledge names a disk that is gone, so its cluster cannot be formed any more. */
  | "disk-gone"
  /** Two disks are pledged to different charters. */
  | "conflict"
  /** The cluster is formed, and its member with this id has another disk. */
  | "bound-elsewhere"
  /** The cluster is formed without this node. */
  | "not-a-member"
  /** This disk is pledged to one cluster, and its peers have formed another. */
  | "other-cluster"
  /** The cluster was formed, which takes a pledge from this disk, but the disk does not have it. */
  | "pledge-lost";

export interface FormingProblem {
  readonly fault: FormingFault;
  readonly detail: string;
}

export function otherList(
  speaker: string,
  lists: { readonly ours: readonly ListedNode[]; readonly theirs: readonly ListedNode[] },
): FormingProblem {
  const detail = `${speaker} has another list of peers, ${listText(lists.theirs)}; here it is ${listText(lists.ours)}: start every node with the same list`;
  return { fault: "other-list", detail };
}

export function pledgedList({
  node,
  charter,
  given,
}: {
  node: NodeId;
  charter: Charter;
  given: readonly ListedNode[];
}): FormingProblem {
  const pledge = `the disk of node ${node} is pledged to cluster ${charter.clusterId} of ${listText(charter.founders)}`;
  return {
    fault: "other-list",
    detail: `${pledge}: this list applies, and the given one, ${listText(given)}, is ignored`,
  };
}

/** The disks are sorted, so the text does not depend on which one was heard last. */
export function twoDisks(node: NodeId, disks: readonly [string, string]): FormingProblem {
  const [one, other] = disks.toSorted();
  return {
    fault: "two-disks",
    detail: `node ${node} was seen with two disks, ${one} and ${other}: if two processes run as node ${node}, stop one of them`,
  };
}

/** `named` is the node's disk in the charter, `found` the one that it has now. */
export function diskGone({
  charter,
  node,
  named,
  found,
}: {
  charter: Charter;
  node: NodeId;
  named: string | undefined;
  found: string;
}): FormingProblem {
  const pledge = `a pledge to cluster ${charter.clusterId} names disk ${named} for node ${node}, which has disk ${found}`;
  return {
    fault: "disk-gone",
    detail: `${pledge}: bring disk ${named} back. Otherwise, ${WIPE} (${listText(charter.founders)})`,
  };
}

export function conflict(
  ours: string,
  theirs: { readonly node: NodeId; readonly clusterId: string },
): FormingProblem {
  const detail = `node ${theirs.node} is pledged to cluster ${theirs.clusterId} and this node to ${ours}: ${WIPE}`;
  return { fault: "conflict", detail };
}

export function boundElsewhere(node: NodeId, clusterId: string): FormingProblem {
  return {
    fault: "bound-elsewhere",
    detail: `node ${node} is bound to another disk in cluster ${clusterId}: ${STAYS_OUT}`,
  };
}

export function notMember(node: NodeId, clusterId: string): FormingProblem {
  return {
    fault: "not-a-member",
    detail: `the peers have formed cluster ${clusterId}, and node ${node} is not a founder of it: ${JOINS}`,
  };
}

export function removed(node: NodeId, clusterId: string): FormingProblem {
  return {
    fault: "not-a-member",
    detail: `node ${node} was removed from cluster ${clusterId}, and its id is not used again`,
  };
}

export function otherCluster(
  node: NodeId,
  clusters: { readonly pledged: string; readonly formed: string },
): FormingProblem {
  const detail = `the disk of node ${node} is pledged to cluster ${clusters.pledged}, and the peers have formed ${clusters.formed}: ${STAYS_OUT}`;
  return { fault: "other-cluster", detail };
}

export function pledgeLost(node: NodeId, clusterId: string): FormingProblem {
  const detail = `cluster ${clusterId} was formed with a pledge of node ${node}, which this disk does not have: it is an older copy; ${STAYS_OUT}`;
  return { fault: "pledge-lost", detail };
}

const WIPE =
  "if no node has formed its cluster yet, nothing was decided, so stop all nodes and wipe their directories";
const JOINS =
  "to let it join, start it on an empty directory with --join (docs/operations/membership.md)";
const STAYS_OUT = `this disk cannot take part; ${JOINS}`;

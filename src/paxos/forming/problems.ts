/**
 * Operator messages that explain why a cluster cannot form. Each identifies both sides of the
 * problem and the remedy (rule I7.8).
 */

import type { NodeId } from "../../lib/base/ids.ts";
import { nameOption } from "../../lib/base/option-names.ts";
import type { Charter } from "./charter.ts";
import { formatPeerList } from "./member-list.ts";
import type { ListedNode } from "./messages.ts";

/**
 * With the first four faults, the node keeps waiting, because an operator can resolve them. With
 * the others, it must exit.
 */
export type FormingFault =
  /** A node was started with a different peer list. */
  | "other-list"
  /** One node was seen with two disks. */
  | "two-disks"
  /** A pledge refers to a disk that is lost, so its cluster can no longer be formed. */
  | "disk-gone"
  /** Two disks are pledged to different charters. */
  | "conflict"
  /** The cluster is formed, and the member with this node's id has a different disk. */
  | "bound-elsewhere"
  /** The cluster is formed without this node. */
  | "not-a-member"
  /** This disk is pledged to one cluster, and its peers have formed another. */
  | "other-cluster"
  /** The cluster was formed, which required this disk's pledge, but the disk has no pledge. */
  | "pledge-lost";

export interface FormingProblem {
  readonly fault: FormingFault;
  readonly detail: string;
}

export function otherList(
  speaker: string,
  lists: { readonly ours: readonly ListedNode[]; readonly theirs: readonly ListedNode[] },
): FormingProblem {
  const detail = `${speaker} has a different peer list, ${formatPeerList(lists.theirs)}; this node has ${formatPeerList(lists.ours)}: start every node with the same list`;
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
  const pledge = `the disk of node ${node} is pledged to cluster ${charter.clusterId} of ${formatPeerList(charter.founders)}`;
  return {
    fault: "other-list",
    detail: `${pledge}: that list applies, and the configured list, ${formatPeerList(given)}, is ignored`,
  };
}

/** The disks are sorted, so that the message does not depend on which one was seen last. */
export function twoDisks(node: NodeId, disks: readonly [string, string]): FormingProblem {
  const [one, other] = disks.toSorted();
  return {
    fault: "two-disks",
    detail: `node ${node} was seen with two disks, ${one} and ${other}: if two processes run as node ${node}, stop one of them`,
  };
}

/** `named` is the node's disk in the charter, and `found` is its current disk. */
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
  const pledge = `a pledge to cluster ${charter.clusterId} lists disk ${named} for node ${node}, which now has disk ${found}`;
  return {
    fault: "disk-gone",
    detail: `${pledge}: bring disk ${named} back. Otherwise, ${WIPE} (${formatPeerList(charter.founders)})`,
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
    detail: `the peers have formed cluster ${clusterId}, and node ${node} is not one of its founders: ${JOINS}`,
  };
}

export function removed(node: NodeId, clusterId: string): FormingProblem {
  return {
    fault: "not-a-member",
    detail: `node ${node} was removed from cluster ${clusterId}, and its id cannot be reused`,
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
  const detail = `cluster ${clusterId} was formed with a pledge from node ${node}, but this disk has no such pledge, so it is an older copy; ${STAYS_OUT}`;
  return { fault: "pledge-lost", detail };
}

const WIPE =
  "if no node has finished forming a cluster, nothing has been decided, so stop all nodes and wipe their directories";
const JOINS = `to add the node, start it on an empty directory with ${nameOption("--join")}; see docs/operations/membership.md`;
const STAYS_OUT = `this disk cannot be used in that cluster; ${JOINS}`;

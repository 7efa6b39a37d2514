/** How many nodes of a serving cluster may fail, and the sentence that says so. */
import { counted } from "../../lib/platform/format.ts";
import { type Links, reaches } from "./leader.ts";

export interface MemberState {
  readonly node: number;
  readonly isVoter: boolean;
  readonly isInSync: boolean;
}

export function countMajority(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/**
 * Returns how many nodes may stop, whichever they are, without stopping the service. The voters
 * that remain must be in sync, and reach each other without the present leader. Only a node itself
 * knows its links, so the result is `undefined` if it depends on voters that were not asked.
 * @param logs the links of the nodes that were asked
 */
export function countMayFail(
  members: readonly MemberState[],
  logs: readonly Links[],
): number | undefined {
  const voters = members.filter(({ isVoter }) => isVoter);
  const majority = countMajority(voters.length);
  const synced = voters.filter(({ isInSync }) => isInSync).map(({ node }) => node);
  const asked = synced.filter((node) => logs.some((log) => log.node === node));
  const proven = countConnected(asked, logs) - majority;
  if (proven > 0) return proven;
  return countConnected(synced, logs) > majority ? undefined : 0;
}

/** Returns the size of the largest group of `nodes` in which none reports a broken link to another. */
function countConnected(nodes: readonly number[], logs: readonly Links[]): number {
  const [first, ...others] = nodes;
  if (first === undefined) return 0;
  const isCut = (from: number, to: number): boolean =>
    logs.some((log) => log.node === from && !reaches(log, to));
  const linked = others.filter((other) => !isCut(first, other) && !isCut(other, first));
  // A cluster has at most seven voters, so all groups can be tried.
  return Math.max(1 + countConnected(linked, logs), countConnected(others, logs));
}

export function describeSync(leader: string, members: readonly MemberState[]): string {
  const synced = members.filter(({ isInSync }) => isInSync).length;
  const learners = members.filter(({ isVoter }) => !isVoter).length;
  const roles = `${counted(members.length - learners, "voter")}, ${counted(learners, "learner")}`;
  return `${leader} leads, ${synced} of ${members.length} in sync${learners === 0 ? "" : ` (${roles})`}`;
}

export function describeMayFail(count: number): string {
  return `${count === 0 ? "no node" : counted(count, "node")} may fail`;
}

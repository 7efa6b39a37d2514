/** Findings about a cluster, in the words of `tsoracle status` and of the status page. */
import { formatCount } from "../../format.ts";

/**
 * A follower with at most this lag is in sync. The limit is not 0, because nodes respond at
 * different moments, and a busy leader decides entries all the time.
 */
export const IN_SYNC_ENTRIES = 1_000;

export const NOT_FORMED = "the cluster has not formed yet";
export const ELECTION = "no leader yet: an election is in progress";
export const DISK_LOW = "its disk is nearly full, and it accepts only small proposals";
export const DISK_FULL = "its disk is full, and it accepts no log entries";

/** `undefined` where enough voters can be reached to elect a leader. */
export function noQuorum(present: number, voters: number): string | undefined {
  const needed = Math.floor(voters / 2) + 1;
  return present < needed
    ? `no leader: ${present} of ${voters} voters can be reached, but ${needed} are needed`
    : undefined;
}

/** @param problem why there is no connection, as the transport describes it */
export function cutOff(from: readonly string[], node: number, problem: string | undefined): string {
  const why = problem === undefined ? "" : `: ${shortReason(problem)}`;
  return `${list(from)} cannot reach node ${node}${why}`;
}

export function behind(node: number, entries: number | bigint): string {
  return `node ${node} is ${formatCount(entries)} entries behind`;
}

export function lacksChannels(node: number, channels: readonly string[]): string {
  return `node ${node} lacks channel ${list(channels)}, so proposals to it are refused`;
}

export function inSync(leader: string, count: number, members: number): string {
  return `${leader} leads, ${count} of ${members} in sync`;
}

/** `a`, `a and b`, `a, b and c`. */
export function list(names: readonly string[]): string {
  return names.length < 2
    ? (names[0] ?? "")
    : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/**
 * The cause in a description of a failed connection, such as `connect ECONNREFUSED 10.0.0.3:50552`.
 */
function shortReason(details: string): string {
  return details
    .replace(
      /^(?:node \d+ dialled [^()]*\(\w+\): )?(?:No connection established\. Last error: (?:Error: )?)?/,
      "",
    )
    .replace(/\.? Resolution note:\s*$/, "")
    .replaceAll(/\s+/g, " ");
}

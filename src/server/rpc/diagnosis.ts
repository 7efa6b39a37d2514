/**
 * The rules for the health of a node or a cluster, and the wording of each finding. `tsoracle
 * status` applies them to the responses of several nodes; the status page and the readiness checks
 * apply them to one node. Pure.
 */

import { formatCount } from "../../format.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import type { LogStatus } from "../shared/log-status.ts";

export interface Warning {
  /**
   * `urgent`: clients are not served, or will not be soon. `note`: nothing may be wrong any more.
   */
  readonly severity: "urgent" | "warning" | "note";
  readonly problem: string;
  readonly advice: string;
}

/** The connections of one node. */
interface Links {
  readonly node: number;
  readonly peers: readonly { readonly node: number; readonly connected: boolean }[];
}

/**
 * A follower with at most this lag is in sync. The limit is not 0, because nodes respond at
 * different moments, and a busy leader decides entries all the time.
 */
export const IN_SYNC_ENTRIES = 1_000;
/** A node whose write takes longer than this is not ready, ms. */
export const HANGING_WRITE_MS = 10_000;

export const NOT_FORMED = "the cluster has not formed yet";

/**
 * Whether a node is `node`, or is connected to it. A reported leader counts only while it is
 * reached: without a quorum no new one is elected, and followers keep naming the last one.
 */
export function reaches(from: Links, node: number | undefined): boolean {
  return from.node === node || from.peers.some((peer) => peer.node === node && peer.connected);
}

/** What one or more nodes know about the leadership. */
export interface Outlook {
  /** `isTakingOver`: it leads, but does not serve yet. */
  readonly leader: { readonly name: string; readonly isTakingOver: boolean } | undefined;
  /** One for each of these nodes; empty for servers without a log. */
  readonly logs: readonly Links[];
  /** Empty until the cluster has formed. */
  readonly voters: readonly number[];
  /** What keeps the cluster from forming. */
  readonly problems: readonly string[];
}

/** Why clients have no leader to call; `undefined` if they have one. */
export function whyDown({ leader, logs, voters, problems }: Outlook): Warning | undefined {
  if (leader?.isTakingOver === true)
    return urgent(
      `${leader.name} leads but does not serve yet`,
      "It is taking over, which needs one durable write. If this lasts, look for a slow disk or a clock that is wrong.",
    );
  if (leader !== undefined) return undefined;
  if (logs.length === 0)
    return urgent(
      "no leader is known",
      "The store behind this server names no leader. Check that it can be reached.",
    );
  if (voters.length === 0)
    return urgent(
      problems.length === 0 ? NOT_FORMED : `${NOT_FORMED}: ${problems.join("; ")}`,
      "It forms once all of its nodes run and reach each other. Start each with the same --peers.",
    );
  const present = voters.filter((voter) => logs.some((log) => reaches(log, voter))).length;
  const needed = Math.floor(voters.length / 2) + 1;
  return present >= needed
    ? urgent(
        "no leader yet: an election is in progress",
        "It takes a few seconds. If there is no leader after that, compare the logs of the nodes.",
      )
    : urgent(
        `no leader: ${present} of ${voters.length} voters can be reached, but ${needed} are needed`,
        "Start the nodes that are down, or repair the network between them. Serving resumes by itself, and nothing is lost.",
      );
}

export function stoppedWarning(node: number): Warning {
  return urgent(
    `node ${node} has stopped`,
    "Its last fault and its log say why. Start it again once the cause is removed.",
  );
}

export function checkDiskRoom(node: number, room: LogStatus["diskRoom"]): readonly Warning[] {
  const advice =
    "Free space on the disk of its data directory, or enlarge it. The node goes on by itself.";
  if (room === "none")
    return [urgent(`node ${node}: its disk is full, and it accepts no log entries`, advice)];
  return room === "low"
    ? [
        warning(
          `node ${node}: its disk is nearly full, and it accepts only small proposals`,
          advice,
        ),
      ]
    : [];
}

/** What one or more nodes report about another one. */
export interface SeenPeer {
  readonly node: number;
  /** Where its peers reach it. */
  readonly address?: string | undefined;
  /** The names of the nodes that have no connection to it, and the reason. */
  readonly cutOffFrom: readonly string[];
  readonly problem?: string | undefined;
  /** In entries, where known. */
  readonly lag: number | bigint | undefined;
  /** The channels that it lacks. */
  readonly lacking: readonly string[];
}

export function checkPeer({
  node,
  address,
  cutOffFrom,
  problem,
  lag = 0,
  lacking,
}: SeenPeer): readonly Warning[] {
  const found: Warning[] = [];
  if (cutOffFrom.length > 0)
    found.push(
      warning(
        cutOff(cutOffFrom, node, problem),
        `Check that node ${node} runs, and that ${address ?? "its address in --peers"} can be reached from here.`,
      ),
    );
  found.push(
    ...checkLag(
      node,
      lag,
      "It catches up by itself. If the number grows, its disk or its network is too slow: compare the flushes on its own status page.",
    ),
  );
  if (lacking.length > 0)
    found.push(
      warning(
        `node ${node} lacks channel ${list(lacking)}, so proposals to it are refused`,
        `Start node ${node} with the same program as the others.`,
      ),
    );
  return found;
}

export function checkLag(node: number, lag: number | bigint, advice: string): readonly Warning[] {
  if (lag <= IN_SYNC_ENTRIES) return [];
  return [warning(`node ${node} is ${formatCount(lag)} entries behind`, advice)];
}

export function checkClaims(claims: number, maxClaims: number): readonly Warning[] {
  if (claims < NEARLY_FULL * maxClaims) return [];
  return [
    (claims >= maxClaims ? urgent : warning)(
      `${formatCount(claims)} of at most ${formatCount(maxClaims)} claims exist, and new ones are refused at the limit`,
      "Raise --claims-max, or let old claims expire with --claim-retention.",
    ),
  ];
}

/** @param problem why there is no connection, as the transport describes it */
export function cutOff(from: readonly string[], node: number, problem: string | undefined): string {
  const why = problem === undefined ? "" : `: ${shortReason(problem)}`;
  return `${list(from)} cannot reach node ${node}${why}`;
}

export function inSync(leader: string, count: number, members: number): string {
  return `${leader} leads, ${count} of ${members} in sync`;
}

function urgent(problem: string, advice: string): Warning {
  return { severity: "urgent", problem, advice };
}

export function warning(problem: string, advice: string): Warning {
  return { severity: "warning", problem, advice };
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

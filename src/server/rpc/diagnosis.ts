/**
 * The health rules for a node or a cluster, and the message for each finding. `tsoracle status`
 * applies them to the responses of several nodes, and the status page and the readiness checks
 * apply them to one node. This module is pure.
 */

import { nameOption } from "../../base/option-names.ts";
import { DAY_MS, formatCount } from "../../format.ts";
import type { CertificateExpiry } from "../../net/expiry.ts";
import { adviseOnClaimLimit } from "../../oracle/claim-limit.ts";
import { adviseOnSequenceLimit, type Deployment } from "../../oracle/limit-options.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import type { LogStatus } from "../shared/log-status.ts";

export interface Warning {
  /**
   * `urgent` means that clients are not being served, or soon will not be. `note` reports a problem
   * that may already be resolved.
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
/** A node is not ready while a write has been in progress for longer than this many ms. */
export const HANGING_WRITE_MS = 10_000;

/**
 * A certificate needs attention once it has less than `days` and less than `share` of its lifetime
 * left. The share keeps short-lived certificates quiet while they are renewed automatically.
 */
export const EXPIRY_WARNING = { days: 14, share: 0.2 };

export const NOT_FORMED = "the cluster has not formed yet";

/**
 * Whether `from` is `node` or is connected to it. A reported leader counts only while it is
 * reachable, because without a quorum no new leader is elected and followers keep reporting the old
 * one.
 */
export function reaches(from: Links, node: number | undefined): boolean {
  return from.node === node || from.peers.some((peer) => peer.node === node && peer.connected);
}

/** What one or more nodes know about the leadership. */
export interface LeadershipView {
  /** `isTakingOver` means that the node is the leader but is not serving yet. */
  readonly leader: { readonly name: string; readonly isTakingOver: boolean } | undefined;
  /** The connections of each reporting node. Empty for servers without a log. */
  readonly logs: readonly Links[];
  /** Empty until the cluster has formed. */
  readonly voters: readonly number[];
  /** The problems that prevent the cluster from forming. */
  readonly problems: readonly string[];
}

/** Returns why no leader is available to clients, or `undefined` if one is. */
export function diagnoseOutage({
  leader,
  logs,
  voters,
  problems,
}: LeadershipView): Warning | undefined {
  if (leader?.isTakingOver === true) {
    return urgent(
      `${leader.name} is the leader but is not serving yet`,
      "It is taking over, which requires one durable write. If this persists, check for a slow disk or an incorrect clock.",
    );
  }
  if (leader !== undefined) return undefined;
  if (logs.length === 0) {
    return urgent(
      "no leader is known",
      "The store behind this server reports no leader. Check that the store is reachable.",
    );
  }
  if (voters.length === 0) {
    return urgent(
      problems.length === 0 ? NOT_FORMED : `${NOT_FORMED}: ${problems.join("; ")}`,
      `The cluster forms once all of its nodes are running and can reach each other. Start each node with the same ${nameOption("--peers")}.`,
    );
  }
  const present = voters.filter((voter) => logs.some((log) => reaches(log, voter))).length;
  const needed = Math.floor(voters.length / 2) + 1;
  return present >= needed
    ? urgent(
        "no leader yet: an election is in progress",
        "An election takes a few seconds. If there is no leader after that, compare the logs of the nodes.",
      )
    : urgent(
        `no leader: ${present} of ${voters.length} voters can be reached, but ${needed} are needed`,
        "Start the nodes that are down, or repair the network between them. Serving resumes automatically, and nothing is lost.",
      );
}

/** @param name The server, or the servers, that report `storeError`. */
export function storeWarning(name: string, storeError: string): Warning {
  return urgent(
    `${name} cannot use the store: ${storeError}`,
    "Check the store, and the network and credentials with which this server reaches it. Serving resumes automatically once the cause is fixed.",
  );
}

export function stoppedWarning(node: number): Warning {
  return urgent(
    `node ${node} has stopped`,
    "Check its last fault and its log for the cause, fix it, and restart the node.",
  );
}

export function checkDiskRoom(node: number, room: LogStatus["diskRoom"]): readonly Warning[] {
  const advice =
    "Free up space on the disk that holds its data directory, or enlarge the disk. The node resumes automatically.";
  if (room === "none") {
    return [urgent(`node ${node}: its disk is full, and it accepts no log entries`, advice)];
  }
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
  /** The node's peer address. */
  readonly address?: string | undefined;
  /** The names of the nodes that have no connection to this peer. `problem` is the reason. */
  readonly unreachableFrom: readonly string[];
  readonly problem?: string | undefined;
  /** The peer's lag in entries, if known. */
  readonly lag: number | bigint | undefined;
  /** The channels that the peer lacks. */
  readonly lacking: readonly string[];
}

export function checkPeer({
  node,
  address,
  unreachableFrom,
  problem,
  lag = 0,
  lacking,
}: SeenPeer): readonly Warning[] {
  const found: Warning[] = [];
  if (unreachableFrom.length > 0) {
    found.push(
      warning(
        formatUnreachable(unreachableFrom, node, problem),
        `Check that node ${node} is running and that ${address ?? "its peer address"} is reachable from here.`,
      ),
    );
  }
  found.push(
    ...checkLag(
      node,
      lag,
      "The node catches up automatically. If the lag grows, its disk or network is too slow; check the flush times on its status page.",
    ),
  );
  if (lacking.length > 0) {
    found.push(
      warning(
        `node ${node} lacks channel ${list(lacking)}, so proposals to it are refused`,
        `Start node ${node} with the same program as the others.`,
      ),
    );
  }
  return found;
}

export function checkLag(node: number, lag: number | bigint, advice: string): readonly Warning[] {
  if (lag <= IN_SYNC_ENTRIES) return [];
  return [warning(`node ${node} is ${formatCount(lag)} entries behind`, advice)];
}

export function checkSequences(
  sequences: number,
  limit: number | undefined,
  deployment: Deployment,
): readonly Warning[] {
  if (limit === undefined || sequences < NEARLY_FULL * limit) return [];
  return [
    warning(
      `${formatCount(sequences)} of at most ${formatCount(limit)} sequences exist, and new ones are refused at the limit`,
      adviseOnSequenceLimit(limit, deployment),
    ),
  ];
}

export function checkClaims(
  claims: number,
  maxClaims: number,
  deployment: Deployment,
): readonly Warning[] {
  if (claims < NEARLY_FULL * maxClaims) return [];
  return [
    (claims >= maxClaims ? urgent : warning)(
      `${formatCount(claims)} of at most ${formatCount(maxClaims)} claims exist, and new ones are refused at the limit`,
      adviseOnClaimLimit(maxClaims, deployment),
    ),
  ];
}

export function checkCertificate(
  { use, subject, validFromMs, expiresAtMs }: CertificateExpiry,
  nowMs: number,
): readonly Warning[] {
  const { days, share } = EXPIRY_WARNING;
  const leftMs = expiresAtMs - nowMs;
  if (leftMs > 0 && leftMs >= Math.min(days * DAY_MS, share * (expiresAtMs - validFromMs))) {
    return [];
  }
  const date = new Date(expiresAtMs).toISOString().replace(".000", "");
  return [
    (leftMs > 0 ? warning : urgent)(
      `the ${use} certificate ${subject} ${leftMs > 0 ? "expires" : "expired"} at ${date}`,
      `Renew it in ${CERTIFICATE_OPTIONS[use] ?? "its file"}, or remove it if it is no longer needed. New connections that depend on it fail once it has expired.`,
    ),
  ];
}

const CERTIFICATE_OPTIONS: Readonly<Record<string, string>> = {
  server: nameOption("--tls-cert"),
  "client-ca": nameOption("--tls-client-ca"),
  peer: nameOption("--peer-tls-cert"),
  "peer-ca": nameOption("--peer-tls-ca"),
  etcd: "--etcd-cert",
  "etcd-ca": "--etcd-ca",
  postgres: "sslcert",
  "postgres-ca": "sslrootcert",
};

/** @param problem The transport's description of why there is no connection. */
export function formatUnreachable(
  from: readonly string[],
  node: number,
  problem: string | undefined,
): string {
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

/** Joins names as `a`, `a and b` or `a, b and c`. */
export function list(names: readonly string[]): string {
  return names.length < 2
    ? (names[0] ?? "")
    : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/** Extracts the cause of a failed connection, such as `connect ECONNREFUSED 10.0.0.3:50552`. */
function shortReason(details: string): string {
  return details
    .replace(
      /^(?:node \d+ dialled [^()]*\(\w+\): )?(?:No connection established\. Last error: (?:Error: )?)?/,
      "",
    )
    .replace(/\.? Resolution note:\s*$/, "")
    .replaceAll(/\s+/g, " ");
}

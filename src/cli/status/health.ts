/**
 * Derives the health of a cluster from the responses of its nodes: which node is the leader, which
 * followers are in sync, and what is wrong. This module does no I/O and reads no clock.
 */

import { type Epoch, epochFromParts } from "../../base/epoch.ts";
import {
  type LogMember,
  type LogStatus,
  LogStatus_DiskRoom,
  LogStatus_Role,
  type StatusResponse,
  StatusResponse_Role,
  type StoreStatus,
  StoreWarning_Severity,
} from "../../gen/tsoracle/node/v1/node.ts";
import { findDeployment } from "../../oracle/limit-options.ts";
import {
  checkClaims,
  checkDiskRoom,
  checkPeer,
  diagnoseOutage,
  IN_SYNC_ENTRIES,
  inSync,
  list,
  reaches,
  stoppedWarning,
  storeWarning,
} from "../../server/rpc/diagnosis.ts";
import { qualifySummary } from "../../server/rpc/machine-diagnosis.ts";
import { CATCHING_UP, describeBehind } from "../../server/rpc/sync-diagnosis.ts";
import type { NodeResponse } from "../remote/leader-calls.ts";

type Responded = Extract<NodeResponse, { type: "responded" }>;
type Unreachable = Extract<NodeResponse, { type: "unreachable" }>;

export interface ClusterReport {
  /**
   * `ok`: clients of these nodes are served, and nothing is wrong. `degraded`: clients are served,
   * but something is wrong. `down`: clients are not served.
   */
  readonly health: "ok" | "degraded" | "down";
  readonly summary: string;
  /** One sentence for each problem that neither the summary nor the table of nodes shows. */
  readonly findings: readonly string[];
  /** The nodes, in the order in which their endpoints were given. */
  readonly nodes: readonly NodeReport[];
  /** Present if the servers keep their state in an external store, such as etcd or PostgreSQL. */
  readonly store?: SeenStore | undefined;
}

/** The status of a store, with the endpoint of the server that reported it. */
export interface SeenStore extends StoreStatus {
  readonly seenBy: string;
}

export interface NodeReport {
  readonly response: NodeResponse;
  /** The node's ID in the cluster. `undefined` if it is unknown, or if the server has no log. */
  readonly node: number | undefined;
  readonly leads: boolean;
  /** The number of entries that the leader knew to be decided but this node had not applied. */
  readonly lag: bigint | undefined;
}

/** The leader with the highest epoch that any node reports. */
interface Leader {
  readonly epoch: Epoch;
  readonly node: number | undefined;
  readonly endpoint: string | undefined;
}

/** The responses of all nodes, and the facts derived from them. */
interface Cluster {
  readonly responded: readonly Responded[];
  readonly unreachable: readonly Unreachable[];
  readonly leader: Leader | undefined;
  /** The leader's own response, if it was queried and responded. */
  readonly leaderResponse: Responded | undefined;
  readonly logs: readonly LogStatus[];
  readonly members: readonly LogMember[];
}

/** Diagnoses the cluster from one response per queried node. */
export function readCluster(responses: readonly NodeResponse[]): ClusterReport {
  const responded = responses.filter((response) => response.type === "responded");
  const unreachable = responses.filter((response) => response.type === "unreachable");
  const clusters = describeClusters(responded);
  if (clusters.length > 1) {
    // Leaders and lags of different clusters cannot be compared.
    const nodes = responses.map((response) => ({
      response,
      node: nodeIdOf(response),
      leads: false,
      lag: undefined,
    }));
    return {
      health: "down",
      summary: `down: these nodes do not form one cluster: ${clusters.join("; ")}`,
      findings: [],
      nodes,
    };
  }
  const logs = responded.flatMap(({ status }) => status.log ?? []);
  const reported = findNewestLeader(responded);
  const leaderResponse =
    reported &&
    responded.find(({ endpoint, status }) =>
      status.storeError === undefined
        ? isLeader(reported, endpoint, status.log?.node)
        : epochOf(status) === reported.epoch || endpoint === reported.endpoint,
    );
  const leader =
    leaderResponse === undefined && isLeaderPartitioned(logs, reported) ? undefined : reported;
  const members =
    (leaderResponse ?? responded.find(({ status }) => status.log?.members.length))?.status.log
      ?.members ?? [];
  const cluster: Cluster = { responded, unreachable, leader, leaderResponse, logs, members };

  const outage = findOutage(cluster);
  const store = selectStore(cluster);
  const findings = [
    ...describeStoreErrors(responded).filter((problem) => problem !== outage),
    ...collectFindings(cluster),
    ...(store?.warnings ?? [])
      .filter(({ severity }) => severity !== StoreWarning_Severity.SEVERITY_NOTE)
      .map(({ problem, advice }) => `${problem}. ${advice}`),
  ];
  const servingHealth = unreachable.length > 0 || findings.length > 0 ? "degraded" : "ok";
  const health = outage === undefined ? servingHealth : "down";
  const nodes = responses.map((response): NodeReport => {
    const node =
      nodeIdOf(response) ?? members.find(({ endpoint }) => endpoint === response.endpoint)?.node;
    return {
      response,
      node,
      leads:
        leader !== undefined &&
        leaderResponse?.status.storeError === undefined &&
        isLeader(leader, response.endpoint, node),
      lag: node === undefined ? undefined : lagOf(cluster, node),
    };
  });
  const machines = logs.flatMap((log) => log.machines);
  const summary = `${health}: ${outage ?? qualifySummary(describeService(cluster), machines)}`;
  return { health, summary, findings, nodes, store };
}

/** Returns the store status that the leader reports, or else the most recent one. */
function selectStore({ responded, leaderResponse }: Cluster): SeenStore | undefined {
  const seen = responded.flatMap(({ endpoint, status: { store } }) =>
    store === undefined ? [] : [{ ...store, seenBy: endpoint }],
  );
  const newest = seen.sort((a, b) => Number(b.askedAtMs - a.askedAtMs))[0];
  return seen.find(({ seenBy }) => seenBy === leaderResponse?.endpoint) ?? newest;
}

function nodeIdOf(response: NodeResponse): number | undefined {
  return response.type === "responded" ? response.status.log?.node : undefined;
}

/**
 * Leaders and followers report the leader that they know, with its epoch. The highest epoch belongs
 * to the newest leader.
 */
function findNewestLeader(responded: readonly Responded[]): Leader | undefined {
  let newest: Leader | undefined;
  for (const { endpoint, status } of responded) {
    const epoch = epochOf(status);
    if (epoch === undefined) continue;
    const named = claimsToLead(status)
      ? { node: status.log?.node, endpoint }
      : { node: status.log?.leader, endpoint: status.leaderEndpoint };
    if (named.node === undefined && named.endpoint === undefined) continue;
    // For the same epoch, prefer the leader's own response to a follower's report.
    const isNewer =
      newest === undefined ||
      epoch > newest.epoch ||
      (epoch === newest.epoch && claimsToLead(status));
    if (isNewer) newest = { epoch, ...named };
  }
  return newest;
}

function epochOf({ epoch }: StatusResponse): Epoch | undefined {
  return epoch && epochFromParts(epoch.hi, epoch.lo);
}

function claimsToLead({ role }: StatusResponse): boolean {
  return role === StatusResponse_Role.ROLE_LEADER;
}

function isLeader(leader: Leader, endpoint: string, node: number | undefined): boolean {
  return node === undefined ? endpoint === leader.endpoint : node === leader.node;
}

/** Whether the nodes have the leader as a peer, but none of them reaches it. */
function isLeaderPartitioned(logs: readonly LogStatus[], leader: Leader | undefined): boolean {
  const isPeer = logs.some(({ peers }) => peers.some(({ node }) => node === leader?.node));
  return isPeer && !logs.some((log) => reaches(log, leader?.node));
}

/** Returns the reason why clients of these nodes are not served, or `undefined` if they are. */
function findOutage(cluster: Cluster): string | undefined {
  const { responded, unreachable, leader, leaderResponse, logs, members } = cluster;
  if (responded.length === 0) {
    return unreachable.length === 1
      ? `${unreachable[0]?.endpoint} does not answer`
      : `none of the ${unreachable.length} nodes answers`;
  }
  const isSilent =
    leader !== undefined &&
    leaderResponse === undefined &&
    unreachable.some(({ endpoint }) => endpoint === endpointOf(cluster, leader));
  if (isSilent) return `${describeService(cluster)}, but does not answer`;
  // Standbys keep naming a leader that holds its lease but cannot write.
  const storeError =
    leader === undefined
      ? responded.flatMap(({ status }) => status.storeError ?? [])[0]
      : leaderResponse?.status.storeError;
  if (storeError !== undefined) return describeStoreError(responded, storeError);
  return diagnoseOutage({
    leader: leader && {
      name: nameOfLeader(leader),
      isTakingOver: leaderResponse?.status.serving === false,
    },
    logs,
    voters: members.filter(({ voter }) => voter).map(({ node }) => node),
    problems: [], // Problems are listed separately, as findings for each node.
  })?.problem;
}

/** Returns one sentence for each distinct error of the store. */
function describeStoreErrors(responded: readonly Responded[]): readonly string[] {
  const errors = new Set(responded.flatMap(({ status }) => status.storeError ?? []));
  return [...errors].map((error) => describeStoreError(responded, error));
}

function describeStoreError(responded: readonly Responded[], error: string): string {
  const names = responded.filter(({ status }) => status.storeError === error).map(nameOf);
  return storeWarning(list(names), error).problem;
}

/**
 * Describes each cluster that the nodes belong to. A serving server without a log counts as a
 * separate cluster.
 */
function describeClusters(responded: readonly Responded[]): readonly string[] {
  const members = new Map<string, string[]>();
  for (const response of responded) {
    const id = response.status.log?.clusterId;
    if (id !== undefined) members.set(id, [...(members.get(id) ?? []), nameOf(response)]);
  }
  const alone = responded.filter(({ status }) => status.log === undefined && status.serving);
  return [
    ...[...members].map(([id, names]) => `${list(names)} in ${id}`),
    ...alone.map(({ endpoint }) => `${endpoint} alone`),
  ];
}

/** Summarises a cluster that is serving. */
function describeService(cluster: Cluster): string {
  const { leader, leaderResponse, members, responded } = cluster;
  if (leaderResponse === undefined) {
    const informed = responded.filter(({ status }) => status.storeError === undefined);
    return `${nameOfLeader(leader)} leads, according to ${list(informed.map(nameOf))}`;
  }
  if (members.length === 0) {
    const waiting = responded.filter(({ status }) => isWaiting(status)).length;
    const others = waiting === 0 ? "" : `, ${waiting} ${waiting === 1 ? "waits" : "wait"}`;
    return `${nameOf(leaderResponse)} serves${others}`;
  }
  const synced = members.filter(({ node }) => isInSync(cluster, node));
  return inSync(nameOf(leaderResponse), synced.length, members.length);
}

/** Whether the server is a standby, which takes over if the leader on the same store fails. */
export function isWaiting({ store, serving, leaderEndpoint }: StatusResponse): boolean {
  return store !== undefined && !serving && leaderEndpoint !== undefined;
}

function isInSync(cluster: Cluster, node: number): boolean {
  const isDisconnected = cluster.leaderResponse?.status.log?.peers.some(
    (peer) => peer.node === node && !peer.connected,
  );
  const lag = lagOf(cluster, node);
  const isCatchingUp = cluster.logs.some(
    (log) =>
      log.problems.includes(describeBehind(node)) ||
      (log.node === node && log.problems.includes(CATCHING_UP)),
  );
  return !isDisconnected && !isCatchingUp && lag !== undefined && lag <= IN_SYNC_ENTRIES;
}

/** Returns the lag of `node` from its own response, or from the leader's if it was not queried. */
function lagOf(
  { responded, unreachable, leaderResponse, members }: Cluster,
  node: number,
): bigint | undefined {
  const own = responded.find(({ status }) => status.log?.node === node)?.status.log;
  if (own !== undefined) {
    if (own.role === LogStatus_Role.ROLE_STOPPED) return undefined;
    const decided =
      leaderResponse?.status.log?.decidedThrough ??
      highest(responded.map(({ status }) => status.log?.decidedThrough ?? 0n));
    return decided > own.appliedThrough ? decided - own.appliedThrough : 0n;
  }
  const endpoint = members.find((member) => member.node === node)?.endpoint;
  // If the member's endpoint is unknown, any endpoint that did not respond could be this node.
  const mayBeUnreachable = unreachable.some(
    (each) => endpoint === undefined || each.endpoint === endpoint,
  );
  const peer = leaderResponse?.status.log?.peers.find((each) => each.node === node);
  return mayBeUnreachable || !peer?.connected ? undefined : peer.lag;
}

function collectFindings(cluster: Cluster): readonly string[] {
  const { logs, leaderResponse, responded } = cluster;
  // All nodes have the same claims, so one finding is enough.
  const { claims, maxClaims } = (leaderResponse ?? responded[0])?.status ?? {};
  const full =
    claims === undefined || maxClaims === undefined
      ? []
      : checkClaims(claims, maxClaims, findDeployment(logs[0]));
  const nodes = new Set(
    [...cluster.members, ...logs, ...logs.flatMap(({ peers }) => peers)].map(({ node }) => node),
  );
  return [
    ...responded.flatMap((response) => selfReportedProblems(cluster, response)),
    ...[...nodes].sort((a, b) => a - b).flatMap((node) => problemsSeenByPeers(cluster, node)),
    ...describeCertificates(responded),
    ...full.map(({ problem, advice }) => `${problem}. ${advice}`),
  ];
}

/** Nodes often share a certificate, so each problem is reported once. */
function describeCertificates(responded: readonly Responded[]): readonly string[] {
  const names = new Map<string, readonly string[]>();
  for (const response of responded) {
    for (const { problem } of response.status.certificates) {
      if (problem !== undefined) {
        names.set(problem, [...(names.get(problem) ?? []), nameOf(response)]);
      }
    }
  }
  return [...names].map(([problem, nodes]) => `${list(nodes)}: ${problem}`);
}

/** Returns the problems that a node reports about itself. */
function selfReportedProblems({ leader }: Cluster, response: Responded): readonly string[] {
  const name = nameOf(response);
  const { log } = response.status;
  const epoch = epochOf(response.status);
  const isDeposed =
    claimsToLead(response.status) &&
    leader !== undefined &&
    epoch !== undefined &&
    epoch < leader.epoch;
  const deposed = isDeposed ? [`${name} has been replaced as leader, but has not noticed yet`] : [];
  if (log === undefined) return deposed;
  return [
    ...deposed,
    ...(log.role === LogStatus_Role.ROLE_STOPPED ? [stoppedWarning(log.node).problem] : []),
    ...log.problems.map((problem) => `${name}: ${problem}`),
    ...checkDiskRoom(log.node, DISK_ROOMS[log.diskRoom] ?? "enough").map(({ problem }) => problem),
  ];
}

const DISK_ROOMS: Readonly<Record<number, "low" | "none">> = {
  [LogStatus_DiskRoom.DISK_ROOM_LOW]: "low",
  [LogStatus_DiskRoom.DISK_ROOM_NONE]: "none",
};

/** Returns the problems with `node` that its peers report. */
function problemsSeenByPeers(cluster: Cluster, node: number): readonly string[] {
  const links = cluster.logs.flatMap((log) =>
    log.peers
      .filter((peer) => peer.node === node)
      .map((peer) => ({ ...peer, from: `node ${log.node}` })),
  );
  const cut = links.filter(({ connected }) => !connected);
  return checkPeer({
    node,
    unreachableFrom: cut.map(({ from }) => from),
    problem: cut.find(({ problem }) => problem !== undefined)?.problem,
    lag: lagOf(cluster, node),
    lacking: [...new Set(links.flatMap((link) => link.lacking))],
  }).map(({ problem }) => problem);
}

function endpointOf({ members }: Cluster, { node, endpoint }: Leader): string | undefined {
  return endpoint ?? members.find((member) => member.node === node)?.endpoint;
}

function nameOf({ endpoint, status: { log } }: Responded): string {
  return log === undefined ? endpoint : `node ${log.node}`;
}

function nameOfLeader(leader: Leader | undefined): string {
  return leader?.node === undefined ? (leader?.endpoint ?? "no node") : `node ${leader.node}`;
}

function highest(values: readonly bigint[]): bigint {
  let found = 0n;
  for (const value of values) if (value > found) found = value;
  return found;
}

/**
 * Reads the findings in a node's response. A node of release 0.4.0 or earlier sends none, so the
 * same rules are applied to the facts that it does send.
 */
import { epochFromParts } from "../../lib/base/epoch.ts";
import {
  type LogStatus as LogMessage,
  SnapshotWork_Type,
  type StatusResponse,
  StatusResponse_Role,
  type StoreWarning_Severity,
} from "../../lib/gen/tsoracle/node/v1/node.ts";
import type { LogStatus } from "../../log-status.ts";
import type { NodeFacts } from "../../server/findings/facts.ts";
import { type Finding, warning } from "../../server/findings/finding.ts";
import { listFindings } from "../../server/findings/list.ts";
import { reportCatchingUp, reportSecondsBehind } from "../../server/findings/members.ts";
import {
  CATCHING_UP,
  DISK_ROOMS,
  describeBehind,
  ROLES,
  SEVERITIES,
} from "../../server/shared/log-status.ts";

export function readFindings(status: StatusResponse): readonly Finding<string>[] {
  const { findings, certificates, log, highWaterMs } = status;
  if (findings !== undefined) return findings.items.map(decodeSeverity);
  // Their text includes the advice.
  const added = certificates.flatMap(({ problem }) =>
    problem === undefined ? [] : warning("certificate-expiry", problem, ""),
  );
  // The node's clock is unknown, so it is taken to agree with its timestamps.
  return listFindings(toFacts(status), Number(highWaterMs), { added }).map((finding) => {
    if (finding.problem === CATCHING_UP) return reportCatchingUp();
    const behind = log?.members.find(({ node }) => finding.problem === describeBehind(node));
    return behind === undefined ? finding : reportSecondsBehind(behind.node);
  });
}

function toFacts(status: StatusResponse): NodeFacts {
  const { role, epoch, log, store, claims, maxClaims } = status;
  const roles = {
    leader: StatusResponse_Role.ROLE_LEADER,
    follower: StatusResponse_Role.ROLE_FOLLOWER,
  };
  return {
    serving: status.serving,
    role: findName(roles, role) ?? "unknown",
    epoch: epoch && epochFromParts(epoch.hi, epoch.lo),
    leaderEndpoint: status.leaderEndpoint,
    oldestCommitMs: 0,
    disk: undefined,
    log: log && toLogStatus(log),
    store: store && { warnings: store.warnings.map(decodeSeverity) },
    storeError: status.storeError,
    windowLeftMs: 0,
    highWaterMs: Number(status.highWaterMs),
    sequences: status.sequences,
    maxSequences: status.maxSequences,
    claims: claims === undefined || maxClaims === undefined ? undefined : { claims, maxClaims },
    lastFault: status.lastFault,
    waitingLimits: status.waitingLimits,
  };
}

export function toLogStatus(log: LogMessage): LogStatus {
  return {
    node: log.node,
    clusterId: log.clusterId,
    // Only a member has a snapshot to restore.
    founding: log.work.some(({ type }) => type === SnapshotWork_Type.TYPE_RESTORING)
      ? "formed"
      : undefined,
    role: findName(ROLES, log.role) ?? "follower",
    ballot: log.ballot,
    epoch: undefined,
    leader: log.leader,
    last: Number(log.last),
    durableThrough: Number(log.durableThrough),
    decidedThrough: Number(log.decidedThrough),
    appliedThrough: Number(log.appliedThrough),
    compactedThrough: Number(log.compactedThrough),
    diskRoom: findName(DISK_ROOMS, log.diskRoom) ?? "enough",
    members: log.members.map(({ node, voter, ...addresses }) => ({
      id: node,
      role: voter ? "voter" : "learner",
      ...addresses,
    })),
    peers: log.peers.map((peer) => ({
      ...peer,
      problem: peer.problem,
      lag: Number(peer.lag ?? 0),
    })),
    machines: log.machines.map((machine) => ({ ...machine, rows: {} })),
    problems: log.problems,
    work: [],
    lastFault: undefined,
  };
}

function decodeSeverity<T extends { readonly severity: StoreWarning_Severity }>({
  severity,
  ...others
}: T): Omit<T, "severity"> & Pick<Finding, "severity"> {
  return { ...others, severity: findName(SEVERITIES, severity) ?? "warning" };
}

function findName<Name extends string>(
  values: Readonly<Record<Name, number>>,
  value: number,
): Name | undefined {
  for (const name in values) if (values[name] === value) return name;
  return undefined;
}

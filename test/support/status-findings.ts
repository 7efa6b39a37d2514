/** Adds the findings to a status response that a test has written, by the rules of a server. */
import { epochFromParts } from "../../src/lib/base/epoch.ts";
import {
  type LogStatus as LogMessage,
  LogStatus_DiskRoom,
  LogStatus_Role,
  SnapshotWork_Type,
  type StatusResponse,
  StatusResponse_Role,
  StoreWarning_Severity,
} from "../../src/lib/gen/tsoracle/node/v1/node.ts";
import type { ApplicationReadings, LogStatus } from "../../src/log-status.ts";
import type { NodeFacts } from "../../src/server/findings/facts.ts";
import { listFindings } from "../../src/server/findings/list.ts";
import { SEVERITIES } from "../../src/server/shared/log-status.ts";

/** The facts about an application that a response shows only through its findings. */
export type Application = Pick<ApplicationReadings, "isReady" | "behind">;

export function addFindings(status: StatusResponse, application?: Application): StatusResponse {
  const findings = listFindings(toFacts(status, application), Number(status.highWaterMs));
  const items = findings.map((each) => ({
    ...each,
    severity: SEVERITIES[each.severity],
    isOutOfSync: each.isOutOfSync === true,
  }));
  return { ...status, findings: { items } };
}

function toFacts(status: StatusResponse, application: Application | undefined): NodeFacts {
  const { epoch, log, store, claims, maxClaims } = status;
  return {
    serving: status.serving,
    role: nameValue(StatusResponse_Role, status.role, ["leader", "follower", "unknown"]),
    epoch: epoch && epochFromParts(epoch.hi, epoch.lo),
    leaderEndpoint: status.leaderEndpoint,
    oldestCommitMs: 0,
    disk: undefined,
    log: log && toLogStatus(log, application),
    store: store && {
      warnings: store.warnings.map((each) => ({
        ...each,
        severity: nameValue(StoreWarning_Severity, each.severity, ["note", "warning", "urgent"]),
      })),
    },
    storeError: status.storeError,
    sequences: status.sequences,
    maxSequences: status.maxSequences,
    claims: claims === undefined || maxClaims === undefined ? undefined : { claims, maxClaims },
    lastFault: status.lastFault,
    waitingLimits: status.waitingLimits,
  };
}

function toLogStatus(log: LogMessage, application: Application | undefined): LogStatus {
  const memory = { stateBytes: 0, warningBytes: 1, maxStateBytes: 2 };
  return {
    node: log.node,
    clusterId: log.clusterId,
    role: nameValue(LogStatus_Role, log.role, ["forming", "follower", "leader", "stopped"]),
    ballot: log.ballot,
    epoch: undefined,
    leader: log.leader,
    last: Number(log.last),
    durableThrough: Number(log.durableThrough),
    decidedThrough: Number(log.decidedThrough),
    appliedThrough: Number(log.appliedThrough),
    compactedThrough: Number(log.compactedThrough),
    diskRoom: nameValue(LogStatus_DiskRoom, log.diskRoom, ["enough", "low", "none"]),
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
    problems: log.problems,
    work: log.work.map(({ type, peer, slot, bytes, of }) => ({
      type: nameValue(SnapshotWork_Type, type, ["taking", "restoring", "receiving", "sending"]),
      peer,
      slot: Number(slot),
      bytes: Number(bytes),
      of: of === undefined ? undefined : Number(of),
    })),
    lastFault: undefined,
    application: application && { ...application, memory, commands: [] },
  };
}

/** Returns the one of `names` that stands for an enum value, such as `leader` for ROLE_LEADER. */
function nameValue<const Name extends string>(
  values: Readonly<Record<string, number>>,
  value: number,
  names: readonly Name[],
): Name {
  const key = Object.keys(values).find((each) => values[each] === value) ?? "";
  const name = names.find((each) => key.endsWith(`_${each.toUpperCase()}`));
  if (name === undefined) throw new TypeError(`${key} is none of ${names.join(", ")}`);
  return name;
}

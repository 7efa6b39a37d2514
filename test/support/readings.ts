/**
 * Sample status readings of a single server and of a three-node cluster, which tests can override.
 */
import { epoch } from "../../src/lib/base/epoch.ts";
import type { LogStatus } from "../../src/log-status.ts";
import { listFindings } from "../../src/server/findings/list.ts";
import type { ProcessReadings } from "../../src/server/monitoring/process-readings.ts";
import { readingsOf, type ServerReadings } from "../../src/server/rpc/readings.ts";
import { runServing } from "./oracle/serving.ts";

export const START_MS = Date.UTC(2026, 0, 2, 12);

const { serving } = runServing();
const IDLE = readingsOf({ serving, version: "1.0.0", startedAtMs: START_MS });

/** Returns the readings of a single server that is serving. */
export function serverReadings(changes: Partial<ServerReadings> = {}): ServerReadings {
  const readings: ServerReadings = {
    ...IDLE,
    serving: true,
    role: "leader",
    epoch: epoch(7n << 64n),
    windowLeftMs: 3_000,
    highWaterMs: START_MS + 3_000,
    sequences: 5,
    maxSequences: 10_000,
    ...changes,
  };
  return { ...readings, findings: listFindings(readings, START_MS) };
}

/** Returns the log status of node 1, which leads nodes 2 and 3. */
export function logStatus(changes: Partial<LogStatus> = {}): LogStatus {
  const ids = [1, 2, 3];
  return {
    node: 1,
    clusterId: "c1",
    role: "leader",
    ballot: "7.0.1",
    epoch: epoch(7n << 64n),
    leader: 1,
    last: 20_000,
    durableThrough: 20_000,
    decidedThrough: 20_000,
    appliedThrough: 20_000,
    compactedThrough: 0,
    diskRoom: "enough",
    members: ids.map((id) => ({
      id,
      role: "voter",
      address: `10.0.0.${id}:50552`,
      endpoint: `10.0.0.${id}:50551`,
    })),
    peers: ids.filter((id) => id !== (changes.node ?? 1)).map((id) => peerStatus(id)),
    problems: [],
    work: [],
    lastFault: undefined,
    ...changes,
  };
}

type Peer = LogStatus["peers"][number];

export function peerStatus(node: number, changes: Partial<Peer> = {}): Peer {
  return { node, connected: true, problem: undefined, lag: 0, lacking: [], ...changes };
}

/** Returns the readings of node 2, which follows node 1. */
export function followerReadings(changes: Partial<LogStatus> = {}): ServerReadings {
  return serverReadings({
    serving: false,
    role: "follower",
    leaderEndpoint: "10.0.0.1:50551",
    log: logStatus({ node: 2, role: "follower", epoch: undefined, ...changes }),
  });
}

export function processReadings(changes: Partial<ProcessReadings> = {}): ProcessReadings {
  return {
    startedAtMs: START_MS,
    cpuSeconds: 1,
    residentBytes: 2 ** 27,
    heapUsedBytes: 2 ** 26,
    openDescriptors: 50,
    maxDescriptors: 1_024,
    eventLoopDelay: { p50: 0, p99: 0, max: 0 },
    logLinesDropped: 0,
    ...changes,
  };
}

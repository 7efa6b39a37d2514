/**
 * Detects current and imminent problems on a node, and gives advice for each. A `problem` is one
 * sentence without a full stop, and `advice` is one or more complete sentences.
 */

import { nameOption } from "../base/option-names.ts";
import { counted, formatCount, formatElapsed, formatSmallSize } from "../format.ts";
import { findDeployment } from "../oracle/limit-options.ts";
import { NEARLY_FULL } from "../oracle/rules/limits.ts";
import { ARCHIVE_ADVICE } from "../server/rpc/archive-diagnosis.ts";
import {
  checkCertificate,
  checkClaims,
  checkDiskRoom,
  checkLag,
  checkPeer,
  checkSequences,
  diagnoseOutage,
  HANGING_WRITE_MS,
  stoppedWarning,
  storeWarning,
  type Warning,
  warning,
} from "../server/rpc/diagnosis.ts";
import {
  adviseOnMachine,
  MEMORY_ADVICE,
  STATE_FULL_SHARE,
} from "../server/rpc/machine-diagnosis.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";
import type { Latency } from "./history.ts";
import { knownLeader } from "./leader.ts";
import type { ProcessReadings } from "./process-readings.ts";

export interface WarningInputs {
  readonly server: ServerReadings;
  readonly process: ProcessReadings;
  readonly nowMs: number;
  /** Flush latency over the last minute. */
  readonly flushes: Latency | undefined;
  /** The maximum event loop delay in the last minute, in ms. */
  readonly lateMs: number;
  /** This count and the next two cover the last hour. */
  readonly connectionsRefused: number;
  readonly logLinesDropped: number;
  readonly sessionsEvicted: number;
}

/** The same threshold as in the alert rule. */
const SLOW_FLUSH_MS = 250;
/** With fewer flushes than this, the 99th percentile is not meaningful, so the median is used. */
const MANY_FLUSHES = 100;
const LONG_WRITE_MS = 2_000;
const LATE_MS = 250;
const DESCRIPTORS_SHARE = 0.8;
const FREE_BYTES = 256 * 1024 * 1024;
/** A new leader starts above the last window, which extends at most an hour beyond the clock. */
const AHEAD_MS = 3_600_000 + 60_000;

/** Returns all warnings, most urgent first. */
export function findWarnings(inputs: WarningInputs): readonly Warning[] {
  const outage = findOutage(inputs.server);
  const found = [
    ...(outage === undefined ? [] : [outage]),
    ...(inputs.server.store?.warnings ?? []).map(({ severity, problem, advice }) => ({
      severity,
      problem,
      advice,
    })),
    ...checkDisk(inputs),
    ...checkPeers(inputs),
    ...checkState(inputs),
    ...checkMemory(inputs),
    ...checkClaimTables(inputs),
    ...(inputs.server.certificates ?? []).flatMap((each) => checkCertificate(each, inputs.nowMs)),
    ...checkProcess(inputs),
    ...checkFaults(inputs),
  ];
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    found.filter((warning) => warning.severity === severity),
  );
}

/** Applies `diagnoseOutage` to this node's view of the cluster. */
export function findOutage(readings: ServerReadings): Warning | undefined {
  const { serving, role, log, storeError } = readings;
  if (serving) return undefined;
  if (storeError !== undefined) return storeWarning("this server", storeError);
  if (log?.role === "stopped") return stoppedWarning(log.node);
  const isTakingOver = role === "leader";
  const name = knownLeader(readings)?.name ?? (isTakingOver ? "this node" : undefined);
  return diagnoseOutage({
    leader: name === undefined ? undefined : { name, isTakingOver },
    logs: log === undefined ? [] : [log],
    voters: log?.members.filter((member) => member.role === "voter").map(({ id }) => id) ?? [],
    problems: log?.problems ?? [],
  });
}

function checkDisk({
  server: { disk, log, oldestCommitMs, store },
  flushes,
}: WarningInputs): readonly Warning[] {
  const found: Warning[] = [];
  if (log !== undefined) found.push(...checkDiskRoom(log.node, log.diskRoom));
  if (log === undefined && disk?.freeBytes !== undefined && disk.freeBytes < FREE_BYTES) {
    found.push(
      warning(
        `the disk of the data directory has ${Math.floor(disk.freeBytes / 2 ** 20)} MiB left`,
        "Free up space or enlarge the disk. A full disk stops the server.",
      ),
    );
  }
  const writingForMs = disk?.writingForMs ?? 0;
  if (writingForMs > LONG_WRITE_MS) {
    found.push({
      severity: writingForMs > HANGING_WRITE_MS ? "urgent" : "warning",
      problem: `a write to the disk has been in progress for ${formatElapsed(writingForMs)}`,
      advice:
        "Check the system log for disk errors, and check for other programs that write to the disk. If the write does not finish, stop this node; the others continue without it.",
    });
  } else if (oldestCommitMs > LONG_WRITE_MS) {
    found.push(
      warning(
        `a command has been waiting for ${formatElapsed(oldestCommitMs)} to become durable`,
        store === undefined
          ? "Check the connections between the nodes, and the flush times on the other nodes."
          : "Check the load on the store, and this server's connection to it.",
      ),
    );
  }
  const { count = 0, median = 0, p99 = 0 } = flushes ?? {};
  const [share, slowMs] =
    count < MANY_FLUSHES ? ["half of them", median] : ["one in a hundred", p99];
  if (slowMs > SLOW_FLUSH_MS) {
    found.push(
      warning(
        `writes to the disk are slow: ${share} took ${formatElapsed(slowMs)} or more in the last minute`,
        "Every sequence request waits for a disk write. Move the data directory to a faster disk, or to one that no other program uses.",
      ),
    );
  }
  return found;
}

function checkPeers({ server: { log, serving } }: WarningInputs): readonly Warning[] {
  if (log === undefined || log.members.length === 0) return [];
  return log.peers.flatMap((peer) =>
    checkPeer({
      ...peer,
      address: log.members.find(({ id }) => id === peer.node)?.address,
      unreachableFrom: peer.connected ? [] : [`node ${log.node}`],
      // Only the leader receives regular progress reports from its peers.
      lag: serving && peer.connected ? peer.lag : undefined,
    }),
  );
}

function checkState({ server, nowMs }: WarningInputs): readonly Warning[] {
  const { log, sequences, maxSequences } = server;
  const found: Warning[] = [];
  const own = (log?.decidedThrough ?? 0) - (log?.appliedThrough ?? 0);
  if (log !== undefined) {
    found.push(
      ...checkLag(
        log.node,
        own,
        "The node catches up automatically, unless this machine is too slow.",
      ),
    );
  }
  // Until the cluster has formed, `diagnoseOutage` reports these problems.
  if (log !== undefined && log.members.length > 0) {
    for (const problem of log.problems) {
      if (problem === log.application?.memoryProblem) continue;
      if (log.application?.archiveProblems?.includes(problem)) {
        found.push(warning(problem, ARCHIVE_ADVICE));
        continue;
      }
      const machine = log.machines?.find(({ problems }) => problems.includes(problem));
      found.push(
        machine === undefined
          ? warning(`node ${log.node}: ${problem}`, "See this node's log for details.")
          : warning(problem, adviseOnMachine(machine)),
      );
    }
  }
  found.push(...checkSequences(sequences, maxSequences, findDeployment(log)));
  if (server.waitingLimits !== undefined) {
    found.push({
      severity: "note",
      problem: `limits are not in force yet: ${server.waitingLimits}`,
      advice:
        "The limits are raised once this node is the leader and every node runs a release that supports raising them.",
    });
  }
  // Use the next timestamp, not the high water, which also covers the bounds of all leases.
  const aheadMs = server.serving ? server.highWaterMs - server.windowLeftMs - nowMs : 0;
  if (aheadMs > AHEAD_MS) {
    found.push(
      warning(
        `timestamps are ${counted(Math.round(aheadMs / 3_600_000), "hour")} ahead of this machine's clock`,
        "Timestamps remain unique and increasing. A new leader starts above the longest lease; if no lease is that long, a node's clock is or was wrong.",
      ),
    );
  }
  return found;
}

function checkMemory({ server: { log } }: WarningInputs): readonly Warning[] {
  if (log?.application?.memoryProblem === undefined) return [];
  const { stateBytes, maxStateBytes } = log.application.memory;
  return [
    {
      severity: stateBytes >= STATE_FULL_SHARE * maxStateBytes ? "urgent" : "warning",
      problem: `the state uses ${formatSmallSize(stateBytes)} of memory, and commands cannot grow it beyond ${formatSmallSize(maxStateBytes)}`,
      advice: MEMORY_ADVICE,
    },
  ];
}

function checkClaimTables({ server, sessionsEvicted }: WarningInputs): readonly Warning[] {
  if (server.claims === undefined) return [];
  const { claims, maxClaims, sessions, maxSessions, answers, maxAnswers } = server.claims;
  const found = [...checkClaims(claims, maxClaims, findDeployment(server.log))];
  const areCrowded =
    (maxSessions > 0 && sessions >= NEARLY_FULL * maxSessions) ||
    answers >= NEARLY_FULL * maxAnswers;
  if (areCrowded || sessionsEvicted > 0) {
    found.push(
      warning(
        `${formatCount(sessions)} of at most ${formatCount(maxSessions)} sessions hold ${formatCount(answers)} of at most ${formatCount(maxAnswers)} answers, and ${formatCount(sessionsEvicted)} were evicted in the last hour`,
        `Calls are still served, but error.claim expires sooner. Look for a client that aborts many calls, or raise ${nameOption("--sessions-max")}.`,
      ),
    );
  }
  return found;
}

function checkProcess(inputs: WarningInputs): readonly Warning[] {
  const { process, connectionsRefused, logLinesDropped, lateMs } = inputs;
  const { openDescriptors = 0, maxDescriptors = Number.POSITIVE_INFINITY } = process;
  const found: Warning[] = [];
  const raise = "Raise the open file limit with systemd's LimitNOFILE= or with ulimit -n.";
  if (connectionsRefused > 0) {
    found.push(
      warning(
        `${formatCount(connectionsRefused)} client connections were refused in the last hour because too many were open`,
        `${raise} A client needs only one connection for all of its calls.`,
      ),
    );
  }
  if (openDescriptors >= DESCRIPTORS_SHARE * maxDescriptors) {
    found.push(
      warning(
        `${formatCount(openDescriptors)} of at most ${formatCount(maxDescriptors)} file descriptors are in use`,
        `${raise} When no descriptor is free, connections are refused.`,
      ),
    );
  }
  if (logLinesDropped > 0) {
    found.push(
      warning(
        `${counted(logLinesDropped, "log line was", "log lines were")} dropped in the last hour`,
        "The program that reads this process's output is too slow or has hung. Calls are still being served.",
      ),
    );
  }
  if (lateMs > LATE_MS) {
    found.push(
      warning(
        `the event loop stalled for ${formatElapsed(lateMs)} in the last minute, which delayed every call`,
        "Give the process a dedicated CPU core, or check its container for a CPU limit.",
      ),
    );
  }
  return found;
}

function checkFaults({ server: { log, lastFault } }: WarningInputs): readonly Warning[] {
  const fault = log?.lastFault ?? lastFault;
  if (fault === undefined || fault === "") return [];
  return [
    {
      severity: "note",
      problem: `last fault: ${fault}`,
      advice:
        "The fault may already be resolved. It is shown until this node next becomes the leader.",
    },
  ];
}

/**
 * What is wrong with a node, or will be soon, and what to do about it. Each text is one sentence
 * without its full stop, or a few.
 */

import { formatCount, formatElapsed } from "../format.ts";
import { NEARLY_FULL } from "../oracle/rules/limits.ts";
import {
  checkClaims,
  checkDiskRoom,
  checkLag,
  checkPeer,
  HANGING_WRITE_MS,
  stoppedWarning,
  type Warning,
  warning,
  whyDown,
} from "../server/rpc/diagnosis.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";
import type { Latency } from "./history.ts";
import { knownLeader } from "./leader.ts";
import type { ProcessReadings } from "./process-readings.ts";

export interface Signs {
  readonly server: ServerReadings;
  readonly process: ProcessReadings;
  readonly nowMs: number;
  /** In the last minute. */
  readonly flushes: Latency | undefined;
  /** The latest that the event loop was in the last minute. */
  readonly lateMs: number;
  /** In the last hour. */
  readonly connectionsRefused: number;
  readonly logLinesDropped: number;
  readonly sessionsEvicted: number;
}

/** As the alert. */
const SLOW_FLUSH_MS = 250;
/** Of fewer writes, one that is slow says little. */
const MANY_FLUSHES = 100;
const LONG_WRITE_MS = 2_000;
const LATE_MS = 250;
const SEQUENCES_SHARE = 0.9;
const DESCRIPTORS_SHARE = 0.8;
const FREE_BYTES = 256 * 1024 * 1024;
/** A new leader begins above the last window, which reaches an hour beyond the clock at most. */
const AHEAD_MS = 3_600_000 + 60_000;

/** The most urgent first. */
export function warningsOf(signs: Signs): readonly Warning[] {
  const outage = findOutage(signs.server);
  const found = [
    ...(outage === undefined ? [] : [outage]),
    ...(signs.server.store?.warnings ?? []).map(({ severity, problem, advice }) => ({
      severity,
      problem,
      advice,
    })),
    ...aboutDisk(signs),
    ...aboutPeers(signs),
    ...aboutState(signs),
    ...aboutClaims(signs),
    ...aboutProcess(signs),
    ...aboutFaults(signs),
  ];
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    found.filter((warning) => warning.severity === severity),
  );
}

/** `whyDown`, from what this node knows. */
export function findOutage(readings: ServerReadings): Warning | undefined {
  const { serving, role, log } = readings;
  if (serving) return undefined;
  if (log?.role === "stopped") return stoppedWarning(log.node);
  const isTakingOver = role === "leader";
  const name = knownLeader(readings)?.name ?? (isTakingOver ? "this node" : undefined);
  return whyDown({
    leader: name === undefined ? undefined : { name, isTakingOver },
    logs: log === undefined ? [] : [log],
    voters: log?.members.filter((member) => member.role === "voter").map(({ id }) => id) ?? [],
    problems: log?.problems ?? [],
  });
}

function aboutDisk({ server: { disk, log, oldestCommitMs }, flushes }: Signs): readonly Warning[] {
  const found: Warning[] = [];
  if (log !== undefined) found.push(...checkDiskRoom(log.node, log.diskRoom));
  if (log === undefined && disk?.freeBytes !== undefined && disk.freeBytes < FREE_BYTES)
    found.push(
      warning(
        `the disk of the data directory has ${Math.floor(disk.freeBytes / 2 ** 20)} MiB left`,
        "Free space on it, or enlarge it: a full disk stops the server.",
      ),
    );
  const writingForMs = disk?.writingForMs ?? 0;
  if (writingForMs > LONG_WRITE_MS)
    found.push({
      severity: writingForMs > HANGING_WRITE_MS ? "urgent" : "warning",
      problem: `a write to the disk has been under way for ${formatElapsed(writingForMs)}`,
      advice:
        "Look for errors of the disk in the system's log, and for other programs that write to it. If the write does not end, stop this node: the others continue without it.",
    });
  else if (oldestCommitMs > LONG_WRITE_MS)
    found.push(
      warning(
        `a command has been waiting for ${formatElapsed(oldestCommitMs)} to become durable`,
        "Look at the connections between the nodes, and at the flushes on the others.",
      ),
    );
  const { count = 0, median = 0, p99 = 0 } = flushes ?? {};
  const [share, slowMs] =
    count < MANY_FLUSHES ? ["half of them", median] : ["one in a hundred", p99];
  if (slowMs > SLOW_FLUSH_MS)
    found.push(
      warning(
        `writes to the disk are slow: ${share} took ${formatElapsed(slowMs)} or more in the last minute`,
        "Sequence numbers wait for such a write. Give the data directory a faster disk, or one that no other program uses.",
      ),
    );
  return found;
}

function aboutPeers({ server: { log, serving } }: Signs): readonly Warning[] {
  if (log === undefined || log.members.length === 0) return [];
  return log.peers.flatMap((peer) =>
    checkPeer({
      ...peer,
      address: log.members.find(({ id }) => id === peer.node)?.address,
      cutOffFrom: peer.connected ? [] : [`node ${log.node}`],
      // only a leader hears regularly how far the others are
      lag: serving && peer.connected ? peer.lag : undefined,
    }),
  );
}

function aboutState({ server, nowMs }: Signs): readonly Warning[] {
  const { log, sequences, maxSequences = Number.POSITIVE_INFINITY } = server;
  const found: Warning[] = [];
  const own = (log?.decidedThrough ?? 0) - (log?.appliedThrough ?? 0);
  if (log !== undefined)
    found.push(
      ...checkLag(log.node, own, "It catches up by itself, unless this machine is too slow."),
    );
  // until the cluster is formed, `whyDown` names them
  if (log !== undefined && log.members.length > 0)
    for (const problem of log.problems)
      found.push(warning(`node ${log.node}: ${problem}`, "The log of this node says more."));
  if (sequences >= SEQUENCES_SHARE * maxSequences)
    found.push(
      warning(
        `${formatCount(sequences)} of at most ${formatCount(maxSequences)} sequences exist, and no new ones are created beyond that`,
        "Start the nodes with a higher --max-seq-keys, one after the other.",
      ),
    );
  if (server.waitingLimits !== undefined)
    found.push({
      severity: "note",
      problem: `limits are not in force yet: ${server.waitingLimits}`,
      advice:
        "They are raised once this node leads, and every node runs a release that can read them.",
    });
  // of the next timestamp: the high water is also above all leases
  const aheadMs = server.serving ? server.highWaterMs - server.windowLeftMs - nowMs : 0;
  if (aheadMs > AHEAD_MS)
    found.push(
      warning(
        `timestamps are ${formatCount(aheadMs / 3_600_000)} hours ahead of this machine's clock`,
        "They stay unique and keep rising. A new leader begins above the longest lease; if none is that long, the clock of a node is wrong, or was.",
      ),
    );
  return found;
}

function aboutClaims({ server, sessionsEvicted }: Signs): readonly Warning[] {
  if (server.claims === undefined) return [];
  const { claims, maxClaims, sessions, maxSessions, answers, maxAnswers } = server.claims;
  const found = [...checkClaims(claims, maxClaims)];
  const areCrowded =
    (maxSessions > 0 && sessions >= NEARLY_FULL * maxSessions) ||
    answers >= NEARLY_FULL * maxAnswers;
  if (areCrowded || sessionsEvicted > 0)
    found.push(
      warning(
        `${formatCount(sessions)} of at most ${formatCount(maxSessions)} sessions hold ${formatCount(answers)} of at most ${formatCount(maxAnswers)} answers, and ${formatCount(sessionsEvicted)} were evicted in the last hour`,
        "Calls are still served, but error.claim expires sooner. Look for a client that aborts many calls, or raise --sessions-max.",
      ),
    );
  return found;
}

function aboutProcess(signs: Signs): readonly Warning[] {
  const { process, connectionsRefused, logLinesDropped, lateMs } = signs;
  const { openDescriptors = 0, maxDescriptors = Number.POSITIVE_INFINITY } = process;
  const found: Warning[] = [];
  const raise = "Raise the limit of open files, LimitNOFILE= of systemd or ulimit -n.";
  if (connectionsRefused > 0)
    found.push(
      warning(
        `${formatCount(connectionsRefused)} connections of clients were refused in the last hour, because too many were open`,
        `${raise} A client needs one connection for all of its calls.`,
      ),
    );
  if (openDescriptors >= DESCRIPTORS_SHARE * maxDescriptors)
    found.push(
      warning(
        `${formatCount(openDescriptors)} of at most ${formatCount(maxDescriptors)} file descriptors are in use`,
        `${raise} Without a free one, connections are refused.`,
      ),
    );
  if (logLinesDropped > 0)
    found.push(
      warning(
        `${formatCount(logLinesDropped)} lines of the log were dropped in the last hour`,
        "The program that reads the output of this process is too slow, or hangs. Calls are answered all the same.",
      ),
    );
  if (lateMs > LATE_MS)
    found.push(
      warning(
        `this process stood still for ${formatElapsed(lateMs)} in the last minute, and every call waited`,
        "Give it a processor core of its own, or look for a limit of processor time on its container.",
      ),
    );
  return found;
}

function aboutFaults({ server: { log, lastFault } }: Signs): readonly Warning[] {
  const fault = log?.lastFault ?? lastFault;
  if (fault === undefined || fault === "") return [];
  return [
    {
      severity: "note",
      problem: `last fault: ${fault}`,
      advice: "It may be over. It is shown until this node leads again.",
    },
  ];
}

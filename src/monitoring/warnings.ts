/**
 * What is wrong with a node, or will be soon, and what to do about it. Each text is one sentence
 * without its full stop, or a few.
 */
import { formatCount, formatElapsed } from "../format.ts";
import { NEARLY_FULL } from "../oracle/rules/limits.ts";
import {
  behind,
  cutOff,
  DISK_FULL,
  DISK_LOW,
  ELECTION,
  IN_SYNC_ENTRIES,
  lacksChannels,
  NOT_FORMED,
  noQuorum,
} from "../server/rpc/diagnosis.ts";
import type { ServerReadings } from "../server/rpc/readings.ts";
import type { Latency } from "./history.ts";
import { knownLeader } from "./leader.ts";
import type { ProcessReadings } from "./process-readings.ts";

export interface Warning {
  /**
   * `urgent`: clients are not served, or will not be soon. `note`: nothing may be wrong any more.
   */
  readonly severity: "urgent" | "warning" | "note";
  readonly problem: string;
  readonly advice: string;
}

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
/** `/readyz` fails then. */
const HANGING_WRITE_MS = 10_000;
const LATE_MS = 250;
const SEQUENCES_SHARE = 0.9;
const DESCRIPTORS_SHARE = 0.8;
const FREE_BYTES = 256 * 1024 * 1024;
/** A new leader begins above the last window, which reaches an hour beyond the clock at most. */
const AHEAD_MS = 3_600_000 + 60_000;

/** The most urgent first. */
export function warningsOf(signs: Signs): readonly Warning[] {
  const found = [
    ...whyNotServed(signs),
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

/** Why clients have no leader to call; `undefined` if they have one. */
export function whyDown(readings: ServerReadings): Warning | undefined {
  const { serving, role, log } = readings;
  const leader = knownLeader(readings);
  if (serving) return undefined;
  if (log?.role === "stopped")
    return urgent(
      `node ${log.node} has stopped`,
      "Its last fault and its log say why. Start it again once the cause is removed.",
    );
  if (role === "leader")
    return urgent(
      `${leader?.name ?? "this node"} leads but does not serve yet`,
      "It is taking over, which needs one durable write. If this lasts, look for a slow disk or a clock that is wrong.",
    );
  if (leader !== undefined) return undefined;
  if (log === undefined)
    return urgent(
      "no leader is known",
      "The store behind this server names no leader. Check that it can be reached.",
    );
  if (log.members.length === 0)
    return urgent(
      log.problems.length === 0 ? NOT_FORMED : `${NOT_FORMED}: ${log.problems.join("; ")}`,
      "It forms once all of its nodes run and reach each other. Start each with the same --peers.",
    );
  const voters = log.members.filter((member) => member.role === "voter");
  const present = voters.filter(
    ({ id }) => id === log.node || log.peers.some((peer) => peer.node === id && peer.connected),
  );
  const lacksQuorum = noQuorum(present.length, voters.length);
  return lacksQuorum === undefined
    ? urgent(
        ELECTION,
        "It takes a few seconds. If there is no leader after that, compare the logs of the nodes.",
      )
    : urgent(
        lacksQuorum,
        "Start the nodes that are down, or repair the network between them. Serving resumes by itself, and nothing is lost.",
      );
}

function whyNotServed({ server }: Signs): readonly Warning[] {
  const trouble = whyDown(server);
  return trouble === undefined ? [] : [trouble];
}

function aboutDisk({ server: { disk, log, oldestCommitMs }, flushes }: Signs): readonly Warning[] {
  const found: Warning[] = [];
  const name = log === undefined ? "this server" : `node ${log.node}`;
  const makeRoom =
    "Free space on the disk of its data directory, or enlarge it. The node goes on by itself.";
  if (log?.diskRoom === "none") found.push(urgent(`${name}: ${DISK_FULL}`, makeRoom));
  if (log?.diskRoom === "low") found.push(warning(`${name}: ${DISK_LOW}`, makeRoom));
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
  const addressOf = (node: number): string =>
    log.members.find(({ id }) => id === node)?.address ?? "its address in --peers";
  return log.peers.flatMap(({ node, connected, problem, lag, lacking }) => [
    ...(connected
      ? []
      : [
          warning(
            cutOff([`node ${log.node}`], node, problem),
            `Check that node ${node} runs, and that ${addressOf(node)} can be reached from here.`,
          ),
        ]),
    // only a leader hears regularly how far the others are
    ...(serving && connected && lag !== undefined && lag > IN_SYNC_ENTRIES
      ? [
          warning(
            behind(node, lag),
            "It catches up by itself. If the number grows, its disk or its network is too slow: compare the flushes on its own status page.",
          ),
        ]
      : []),
    ...(lacking.length > 0
      ? [
          warning(
            lacksChannels(node, lacking),
            `Start node ${node} with the same program as the others.`,
          ),
        ]
      : []),
  ]);
}

function aboutState({ server, nowMs }: Signs): readonly Warning[] {
  const { log, sequences, maxSequences = Number.POSITIVE_INFINITY } = server;
  const found: Warning[] = [];
  const own = (log?.decidedThrough ?? 0) - (log?.appliedThrough ?? 0);
  if (log !== undefined && own > IN_SYNC_ENTRIES)
    found.push(
      warning(behind(log.node, own), "It catches up by itself, unless this machine is too slow."),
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
  const found: Warning[] = [];
  if (claims >= NEARLY_FULL * maxClaims)
    found.push({
      severity: claims >= maxClaims ? "urgent" : "warning",
      problem: `${formatCount(claims)} of at most ${formatCount(maxClaims)} claims exist, and new ones are refused at the limit`,
      advice: "Raise --claims-max, or let old claims expire with --claim-retention.",
    });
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

function urgent(problem: string, advice: string): Warning {
  return { severity: "urgent", problem, advice };
}

function warning(problem: string, advice: string): Warning {
  return { severity: "warning", problem, advice };
}

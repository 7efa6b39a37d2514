/** The rules about a node's disk, and about writes that do not finish. */

import { nameOption } from "../../lib/base/option-names.ts";
import { formatElapsed } from "../../lib/platform/format.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, OUT_OF_SYNC, urgent, warning } from "./finding.ts";
import { HANGING_WRITE_MS } from "./readiness.ts";

/** A write that takes longer than this many ms is a finding. */
const LONG_WRITE_MS = 2_000;
/** Writes that keep taking longer than this many ms are a finding. */
export const SLOW_FLUSH_MS = 250;
/** The free space below which a server without a log warns. A log has its own option. */
export const FREE_BYTES_MIN = 256 * 1024 * 1024;

/**
 * An election waits for a write on the candidate and then for one on a voter, and each may have to
 * wait for an earlier write.
 */
const WRITES_PER_ELECTION = 4;

export function findRoomProblems({ disk, log }: NodeFacts): readonly Finding[] {
  if (log === undefined) {
    if (disk?.freeBytes === undefined || disk.freeBytes >= FREE_BYTES_MIN) return [];
    return [
      warning(
        "disk-low",
        `the disk of the data directory has ${Math.floor(disk.freeBytes / 2 ** 20)} MiB left`,
        "Free up space or enlarge the disk. A full disk stops the server.",
      ),
    ];
  }
  const { node, diskRoom } = log;
  if (diskRoom === "enough") return [];
  const advice =
    "Free up space on the disk that holds its data directory, or enlarge the disk. The node resumes automatically.";
  if (diskRoom === "low") {
    return [
      warning(
        "disk-low",
        `node ${node}: its disk is nearly full, and it accepts only small proposals`,
        advice,
        { node },
      ),
    ];
  }
  return [
    urgent("disk-full", `node ${node}: its disk is full, and it accepts no log entries`, advice, {
      node,
      isOutOfSync: true,
    }),
  ];
}

export function findWriteProblems({ disk, oldestCommitMs, store }: NodeFacts): readonly Finding[] {
  const writingForMs = disk?.writingForMs ?? 0;
  const report = Math.max(writingForMs, oldestCommitMs) > HANGING_WRITE_MS ? urgent : warning;
  if (writingForMs > LONG_WRITE_MS) {
    return [
      report(
        "write-stalled",
        `a write to the disk has been in progress for ${formatElapsed(writingForMs)}`,
        "Check the system log for disk errors, and check for other programs that write to the disk. If the write does not finish, stop this node and repair its disk.",
        OUT_OF_SYNC,
      ),
    ];
  }
  if (oldestCommitMs <= LONG_WRITE_MS) return [];
  return [
    report(
      "commit-waiting",
      `a command has been waiting for ${formatElapsed(oldestCommitMs)} to become durable`,
      store === undefined
        ? "Check the connections between the nodes, and the flush times on the other nodes."
        : "Check the load on the store, and this server's connection to it.",
      OUT_OF_SYNC,
    ),
  ];
}

/** @param added The findings of the monitoring port, which may already report a slow disk. */
export function findSpeedProblems(
  facts: NodeFacts,
  flushMs: number,
  added: readonly Finding[],
): readonly Finding[] {
  const found = findElectionSpeedProblems(facts, flushMs);
  const isReported = found.length > 0 || added.some(({ code }) => code === "disk-slow");
  if (isReported || flushMs <= SLOW_FLUSH_MS) return found;
  return [reportSlowDisk(`the latest took ${formatElapsed(flushMs)} on average`)];
}

export function reportSlowDisk(measurement: string): Finding {
  return warning(
    "disk-slow",
    `writes to the disk are slow: ${measurement}`,
    "Every sequence request waits for a disk write. Stop the node, and then move its data directory to a faster disk, or to one that no other program uses.",
  );
}

/** A disk can keep up with a leader, and still be too slow to elect the next one promptly. */
function findElectionSpeedProblems({ log }: NodeFacts, flushMs: number): readonly Finding[] {
  if (log?.campaignMs === undefined || log.members.length < 2) return [];
  const limitMs = log.campaignMs / WRITES_PER_ELECTION;
  if (flushMs <= limitMs) return [];
  return [
    warning(
      "disk-too-slow",
      `writes to the disk take ${formatElapsed(flushMs)}, but an election may need several attempts above ${formatElapsed(limitMs)}`,
      `Check the disk for throttling and for other programs that write to it, or raise ${nameOption("--election-timeout")}.`,
      OUT_OF_SYNC,
    ),
  ];
}

/**
 * The findings that need the monitoring port's measurements. Events of the past are only notes, so
 * that they do not hold up a rolling restart for an hour.
 */
import { nameOption } from "../../lib/base/option-names.ts";
import { counted, formatCount, formatElapsed } from "../../lib/platform/format.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import { reportSlowDisk, SLOW_FLUSH_MS } from "../findings/disk.ts";
import { type Finding, note, warning } from "../findings/finding.ts";
import type { ClaimReadings } from "../rpc/readings.ts";
import type { Latency } from "./history.ts";
import type { ProcessReadings } from "./process-readings.ts";

export interface Measurements {
  readonly claims: ClaimReadings | undefined;
  readonly process: ProcessReadings;
  /** Flush latency over the last minute. */
  readonly flushes: Latency | undefined;
  /** The maximum event loop delay in the last minute, in ms. */
  readonly lateMs: number;
  /** This count and the next two cover the last hour. */
  readonly connectionsRefused: number;
  readonly logLinesDropped: number;
  readonly sessionsEvicted: number;
}

/** With fewer flushes than this, the 99th percentile is not meaningful, so the median is used. */
const MANY_FLUSHES = 100;
const LATE_MS = 250;
export const DESCRIPTORS_SHARE = 0.8;

export function findMeasuredProblems(inputs: Measurements): readonly Finding[] {
  return [
    ...findFlushProblems(inputs),
    ...findSessionProblems(inputs),
    ...findProcessProblems(inputs),
  ];
}

function findFlushProblems({ flushes }: Measurements): readonly Finding[] {
  const { count = 0, median = 0, p99 = 0 } = flushes ?? {};
  const [share, slowMs] =
    count < MANY_FLUSHES ? ["half of them", median] : ["one in a hundred", p99];
  if (slowMs <= SLOW_FLUSH_MS) return [];
  return [reportSlowDisk(`${share} took ${formatElapsed(slowMs)} or more in the last minute`)];
}

function findSessionProblems({ claims, sessionsEvicted }: Measurements): readonly Finding[] {
  if (claims === undefined) return [];
  const { sessions, maxSessions, answers, maxAnswers } = claims;
  const areCrowded =
    (maxSessions > 0 && sessions >= NEARLY_FULL * maxSessions) ||
    answers >= NEARLY_FULL * maxAnswers;
  if (!areCrowded && sessionsEvicted === 0) return [];
  return [
    note(
      "sessions-limit",
      `${formatCount(sessions)} of at most ${formatCount(maxSessions)} sessions hold ${formatCount(answers)} of at most ${formatCount(maxAnswers)} answers, and ${formatCount(sessionsEvicted)} were evicted in the last hour`,
      `Calls are still served, but error.claim expires sooner. Look for a client that aborts many calls, or raise ${nameOption("--sessions-max")}.`,
    ),
  ];
}

function findProcessProblems(inputs: Measurements): readonly Finding[] {
  const { process, connectionsRefused, logLinesDropped, lateMs } = inputs;
  const { openDescriptors = 0, maxDescriptors = Number.POSITIVE_INFINITY } = process;
  const found: Finding[] = [];
  const raise = "Raise the open file limit with systemd's LimitNOFILE= or with ulimit -n.";
  if (connectionsRefused > 0) {
    found.push(
      note(
        "connections-refused",
        `${formatCount(connectionsRefused)} client connections were refused in the last hour because too many were open`,
        `${raise} A client needs only one connection for all of its calls.`,
      ),
    );
  }
  if (openDescriptors >= DESCRIPTORS_SHARE * maxDescriptors) {
    found.push(
      warning(
        "descriptors-limit",
        `${formatCount(openDescriptors)} of at most ${formatCount(maxDescriptors)} file descriptors are in use`,
        `${raise} When no descriptor is free, connections are refused.`,
      ),
    );
  }
  if (logLinesDropped > 0) {
    found.push(
      note(
        "log-lines-dropped",
        `${counted(logLinesDropped, "log line was", "log lines were")} dropped in the last hour`,
        "The program that reads this process's output is too slow or has hung. Calls are still being served.",
      ),
    );
  }
  if (lateMs > LATE_MS) {
    found.push(
      note(
        "event-loop-stalled",
        `the event loop stalled for ${formatElapsed(lateMs)} in the last minute, which delayed every call`,
        "Give the process a dedicated CPU core, or check its container for a CPU limit.",
      ),
    );
  }
  return found;
}

/**
 * The one list of a node's findings. `tsoracle status`, the status page, the log and the metric
 * `tsoracle_finding` all show it. The rules are pure.
 */

import { findLogProblems } from "./application.ts";
import { findCertificateProblems } from "./certificates.ts";
import { findRoomProblems, findSpeedProblems, findWriteProblems } from "./disk.ts";
import type { NodeFacts } from "./facts.ts";
import type { Finding } from "./finding.ts";
import { findLimitProblems } from "./limits.ts";
import { findMemberProblems } from "./members.ts";
import { listNotes } from "./notes.ts";
import { findOutage } from "./outage.ts";
import { findMembershipProblem } from "./readiness.ts";

/** The inputs of the rules that need several samples over time. */
export interface Observations {
  /** The last slot that was decided several seconds ago, which every member should have stored. */
  readonly dueThrough?: number;
  /** The time that writes have taken for the last seconds. A single slow one does not count. */
  readonly flushMs?: number;
  /** The findings of the monitoring port, which measures the process. */
  readonly added?: readonly Finding[];
}

/** Returns all findings, the most urgent first. */
export function listFindings(
  facts: NodeFacts,
  nowMs: number,
  { dueThrough = 0, flushMs = 0, added = [] }: Observations = {},
): readonly Finding[] {
  const { log, serving, store, certificates = [] } = facts;
  const outage = findOutage(facts);
  const found = [
    outage === undefined ? [] : { ...outage, isOutOfSync: true },
    findMembershipProblem(facts) ?? [],
    (store?.warnings ?? []).map(
      ({ severity, problem, advice }): Finding => ({
        code: "store-problem",
        severity,
        problem,
        advice,
      }),
    ),
    findRoomProblems(facts),
    findWriteProblems(facts),
    findSpeedProblems(facts, flushMs, added),
    log === undefined
      ? []
      : [...findLogProblems(log), ...findMemberProblems(log, serving, dueThrough)],
    findLimitProblems(facts),
    certificates.flatMap((each) => findCertificateProblems(each, nowMs)),
    added,
    listNotes(facts),
  ].flat();
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    found.filter((finding) => finding.severity === severity),
  );
}

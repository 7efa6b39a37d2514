/**
 * The one list of a node's findings. `tsoracle status`, the status page, the log and the metric
 * `tsoracle_finding` all show it. The rules are pure.
 */

import { checkProblems } from "./application.ts";
import { checkCertificate } from "./certificates.ts";
import { checkRoom, checkSpeed, checkWrites } from "./disk.ts";
import type { NodeFacts } from "./facts.ts";
import type { Finding } from "./finding.ts";
import { checkLimits } from "./limits.ts";
import { checkMembers } from "./members.ts";
import { listNotes } from "./notes.ts";
import { findOutage } from "./outage.ts";
import { checkMembership } from "./readiness.ts";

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
    checkMembership(facts) ?? [],
    (store?.warnings ?? []).map(
      ({ severity, problem, advice }): Finding => ({
        code: "store-problem",
        severity,
        problem,
        advice,
      }),
    ),
    checkRoom(facts),
    checkWrites(facts),
    checkSpeed(facts, flushMs, added),
    log === undefined ? [] : [...checkProblems(log), ...checkMembers(log, serving, dueThrough)],
    checkLimits(facts),
    certificates.flatMap((each) => checkCertificate(each, nowMs)),
    added,
    listNotes(facts, nowMs),
  ].flat();
  return (["urgent", "warning", "note"] as const).flatMap((severity) =>
    found.filter((finding) => finding.severity === severity),
  );
}

/**
 * The one list of a node's findings. `tsoracle status`, the status page, the log and the metric
 * `tsoracle_finding` all show it. The rules are pure.
 */

import { counted, formatCount, HOUR_MS } from "../../lib/platform/format.ts";
import { adviseOnClaimLimit } from "../../oracle/claim-limit.ts";
import { adviseOnSequenceLimit, findDeployment } from "../../oracle/limit-options.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import { checkProblems } from "./application.ts";
import { checkCertificate } from "./certificates.ts";
import { checkRoom, checkSpeed, checkWrites } from "./disk.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, note, urgent, warning } from "./finding.ts";
import { checkMembers } from "./members.ts";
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

/** A new leader starts above the last window, which extends at most an hour beyond the clock. */
const AHEAD_MS = HOUR_MS + 60_000;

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

function checkLimits({
  log,
  sequences,
  maxSequences,
  claims: usage,
}: NodeFacts): readonly Finding[] {
  const deployment = findDeployment(log);
  const found: Finding[] = [];
  if (maxSequences !== undefined && sequences >= NEARLY_FULL * maxSequences) {
    found.push(
      warning(
        "sequences-limit",
        `${formatCount(sequences)} of at most ${formatCount(maxSequences)} sequences exist, and new ones are refused at the limit`,
        adviseOnSequenceLimit(maxSequences, deployment),
      ),
    );
  }
  if (usage !== undefined && usage.claims >= NEARLY_FULL * usage.maxClaims) {
    const { claims, maxClaims } = usage;
    found.push(
      (claims >= maxClaims ? urgent : warning)(
        "claims-limit",
        `${formatCount(claims)} of at most ${formatCount(maxClaims)} claims exist, and new ones are refused at the limit`,
        adviseOnClaimLimit(maxClaims, deployment),
      ),
    );
  }
  return found;
}

function listNotes(facts: NodeFacts, nowMs: number): readonly Finding[] {
  const { waitingLimits, waitingReuse, serving, highWaterMs, windowLeftMs } = facts;
  const found: Finding[] = [];
  if (waitingLimits !== undefined) {
    found.push(
      note(
        "limits-waiting",
        `limits are not in force yet: ${waitingLimits}`,
        "The limits are raised once this node is the leader and every node runs a release that supports raising them.",
      ),
    );
  }
  if (waitingReuse !== undefined) {
    found.push(
      note(
        "reuse-waiting",
        waitingReuse,
        "Until then, the leader confirms each batch of timestamps, which is safe but slower.",
      ),
    );
  }
  // Use the next timestamp, not the high water, which also covers the bounds of all leases.
  const aheadMs = serving ? highWaterMs - windowLeftMs - nowMs : 0;
  if (aheadMs > AHEAD_MS) {
    found.push(
      note(
        "timestamps-ahead",
        `timestamps are ${counted(Math.round(aheadMs / HOUR_MS), "hour")} ahead of this machine's clock`,
        "Timestamps remain unique and increasing. A new leader starts above the longest lease; if no lease is that long, a node's clock is or was wrong.",
      ),
    );
  }
  const fault = facts.log?.lastFault ?? facts.lastFault ?? "";
  if (fault !== "") {
    found.push(
      note(
        "last-fault",
        `last fault: ${fault}`,
        "The fault may already be resolved. It is shown until this node next becomes the leader.",
      ),
    );
  }
  return found;
}

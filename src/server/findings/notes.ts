/** The rules for notes, which inform an operator but need no action. */

import { counted, HOUR_MS } from "../../lib/platform/format.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, note } from "./finding.ts";

/** A new leader starts above the last window, which extends at most an hour beyond the clock. */
const AHEAD_MS = HOUR_MS + 60_000;

export function listNotes(facts: NodeFacts, nowMs: number): readonly Finding[] {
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

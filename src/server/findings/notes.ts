/** The rules for notes, which inform an operator but need no action. */

import { formatElapsed } from "../../lib/platform/format.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, note } from "./finding.ts";

/** A lead that exceeds the settings by less than this many ms can come from skew and failovers. */
const TOLERANCE_MS = 60_000;

export function listNotes(facts: NodeFacts): readonly Finding[] {
  const { waitingLimits, waitingReuse, lead } = facts;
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
  if (lead !== undefined && lead.leadMs > lead.explainedMs + TOLERANCE_MS) {
    found.push(
      note(
        "timestamps-ahead",
        `timestamps are reserved ${formatElapsed(lead.leadMs)} ahead of this machine's clock, but the settings explain only ${formatElapsed(lead.explainedMs)}`,
        "Timestamps remain unique and increasing, and wait for the clock. Unless a restore, a migration or other settings caused this, a node's clock is or was wrong. With a lead limit, new leases are refused meanwhile.",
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

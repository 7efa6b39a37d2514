/** The rules about sequences and claims that approach their limits. */

import { formatCount } from "../../lib/platform/format.ts";
import { adviseOnClaimLimit } from "../../oracle/claim-limit.ts";
import { adviseOnSequenceLimit, findDeployment } from "../../oracle/limit-options.ts";
import { NEARLY_FULL } from "../../oracle/rules/limits.ts";
import type { NodeFacts } from "./facts.ts";
import { type Finding, urgent, warning } from "./finding.ts";

export function findLimitProblems({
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

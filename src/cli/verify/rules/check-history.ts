/**
 * Checks a history, and returns one finding per guarantee of `tsoracle.v1`. This module is pure.
 */
import { extractFacts } from "./facts.ts";
import type { Finding, History } from "./history.ts";
import { verifyFrontier, verifyLeases } from "./leases.ts";
import { verifyAnswers, verifyNodes } from "./nodes.ts";
import { verifyBatches, verifySequences } from "./sequences.ts";
import { verifyClock, verifyLeaders, verifyOrder } from "./timestamps.ts";
import { requireAnswers } from "./without-answers.ts";

/**
 * Reports no guarantee as "broken" for a correct deployment, even during leader changes or while
 * other runs use the same sequences. Runs in O(n log n).
 */
export function findHistoryViolations(history: History): readonly Finding[] {
  const facts = extractFacts(history.calls);
  return [
    verifyOrder,
    verifyLeaders,
    verifySequences,
    verifyBatches,
    verifyLeases,
    verifyFrontier,
    verifyAnswers,
    verifyNodes,
    verifyClock,
  ].map((check) => requireAnswers(check(facts, history), history.calls));
}

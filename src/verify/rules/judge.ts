/**
 * Checks a history, and returns one finding per guarantee of `tsoracle.v1`. This module is pure.
 */
import { factsOf } from "./facts.ts";
import type { Finding, History } from "./history.ts";
import { judgeFrontier, judgeLeases } from "./leases.ts";
import { judgeAnswers, judgeNodes } from "./nodes.ts";
import { judgeBatches, judgeSequences } from "./sequences.ts";
import { judgeClock, judgeLeaders, judgeOrder } from "./timestamps.ts";
import { requireAnswers } from "./without-answers.ts";

/**
 * Reports no guarantee as "broken" for a correct deployment, even during leader changes or while
 * other runs use the same sequences. Runs in O(n log n).
 */
export function judge(history: History): readonly Finding[] {
  const facts = factsOf(history.calls);
  return [
    judgeOrder,
    judgeLeaders,
    judgeSequences,
    judgeBatches,
    judgeLeases,
    judgeFrontier,
    judgeAnswers,
    judgeNodes,
    judgeClock,
  ].map((judgeOne) => requireAnswers(judgeOne(facts, history), history.calls));
}

/** Judges a history: one finding for each promise of `tsoracle.v1`. Pure. */
import { factsOf } from "./facts.ts";
import type { Finding, History } from "./history.ts";
import { judgeFrontier, judgeLeases } from "./leases.ts";
import { judgeAnswers, judgeNodes } from "./nodes.ts";
import { judgeBatches, judgeSequences } from "./sequences.ts";
import { judgeClock, judgeLeaders, judgeOrder } from "./timestamps.ts";
import { requireAnswers } from "./without-answers.ts";

/**
 * A correct deployment can give the answers of a history in which no promise is "broken", also
 * while its leaders change and other runs use the same sequences. O(n log n).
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

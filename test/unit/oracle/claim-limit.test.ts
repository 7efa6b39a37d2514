import { expect, test } from "vitest";
import { adviseOnClaimLimit, CLAIM_OPTIONS, CLAIMS_MAX } from "../../../src/oracle/claim-limit.ts";

test.each([
  ["server", 1_000_000],
  ["server", CLAIMS_MAX],
  ["application", 1_000_000],
] as const)(
  "dating on arrival is advised separately from retention: %s, %i",
  (deployment, limit) => {
    const { retention, dating } = CLAIM_OPTIONS[deployment];
    const sentences = adviseOnClaimLimit(limit, deployment).split(". ");
    expect(sentences.find((each) => each.includes(retention))).not.toContain(dating);
    expect(sentences.find((each) => each.includes(dating))).toContain("`since`");
  },
);

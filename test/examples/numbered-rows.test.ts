import { expect, test } from "vitest";
import { exampleOutput } from "../support/processes/examples.ts";
import { isMissing } from "../support/tools.ts";

test.skipIf(isMissing("postgres"))(
  "numbered-rows: rejected, abandoned and uncommitted orders leave no gap",
  async () => {
    expect((await exampleOutput("numbered-rows")).split("\n")).toEqual([
      "100 concurrent orders:",
      expect.stringMatching(/^ {2}10: .*invoices_cents_check/),
      "  10: the caller gave up after the commit",
      "  80: numbered",
      "audit: pending; 80 verified, 10 pending, 0 problems",
      "a sweep numbers 10 rows",
      "audit: complete; 90 verified, 0 pending, 0 problems",
      "before the commit: TSO_INVALID_ARGUMENT",
      "90 invoices have the numbers 1 to 90",
      "the next number is 91",
      "",
    ]);
  },
);

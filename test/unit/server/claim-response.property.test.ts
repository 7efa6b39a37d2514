import fc from "fast-check";
import { expect } from "vitest";
import { epoch, epochParts } from "../../../src/base/epoch.ts";
import { ClaimSeqResponse } from "../../../src/gen/tsoracle/node/v1/node.ts";
import type { ClaimAnswer } from "../../../src/oracle/rules/claims/commands.ts";
import { AllGranted } from "../../../src/oracle/rules/claims/together.ts";
import { encodeAnswers } from "../../../src/server/rpc/claim-response.ts";
import { property } from "../../support/property.ts";

/** Numbers of every length. */
const start = fc
  .tuple(fc.nat({ max: 64 }), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }))
  .map(([bits, any]) => any % 2n ** BigInt(bits));
const answer: fc.Arbitrary<ClaimAnswer> = fc.oneof(
  {
    weight: 9,
    arbitrary: fc.record({
      type: fc.constant("granted" as const),
      starts: fc.oneof(fc.tuple(start), fc.array(start, { maxLength: 3 })),
      isRepeated: fc.boolean(),
    }),
  },
  fc.constant({ type: "refused", refusal: { reason: "invalid-key" } } as const),
);

property(
  "answers are encoded by hand as the generated code does it",
  fc.property(fc.array(answer, { maxLength: 5 }), start, (answers, of) => {
    const bytes = encodeAnswers({ type: "claimed", answers }, epoch(of));
    const expected = ClaimSeqResponse.encode({
      answers: answers.map((each) => {
        if (each.type === "granted")
          return { starts: [...each.starts], wasKnown: each.isRepeated, refusal: undefined };
        const refusal = { code: 3, message: "invalid sequence key" };
        return { starts: [], wasKnown: false, refusal };
      }),
      epoch: epochParts(epoch(of)),
    }).finish();
    expect(Buffer.from(bytes).toString("hex")).toBe(Buffer.from(expected).toString("hex"));
  }),
);

property(
  "answers to claims that came together are encoded as if each had come alone",
  fc.property(start, fc.nat({ max: 2 ** 32 - 1 }), fc.nat({ max: 40 }), (any, count, length) => {
    const granted = new AllGranted(any / 2n, count, length);
    const [together, apart] = [granted, { type: "claimed" as const, answers: granted.answers }].map(
      (outcome) => encodeAnswers(outcome, epoch(1n)).slice(),
    );
    expect(Buffer.from(together ?? []).toString("hex")).toBe(
      Buffer.from(apart ?? []).toString("hex"),
    );
  }),
);

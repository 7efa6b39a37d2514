import fc from "fast-check";
import { expect } from "vitest";
import { decodeClaimSeq } from "../../../src/client/connection/claim-seq-response.ts";
import { type ClaimedAnswer, ClaimSeqResponse } from "../../../src/gen/tsoracle/node/v1/node.ts";
import { property } from "../../support/property.ts";

/** Numbers of every length. */
const start = fc
  .tuple(fc.nat({ max: 64 }), fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }))
  .map(([bits, any]) => any % 2n ** BigInt(bits));
const usual = start.map((start) => ({ starts: [start], wasKnown: false, refusal: undefined }));
const answer = fc.record({
  starts: fc.array(start, { maxLength: 3 }),
  wasKnown: fc.boolean(),
  refusal: fc.option(fc.record({ code: fc.nat({ max: 16 }), message: fc.string() }), {
    nil: undefined,
  }),
});
const answers = fc.array<ClaimedAnswer>(
  fc.oneof({ weight: 30, arbitrary: usual }, { weight: 1, arbitrary: answer }),
  { maxLength: 8 },
);
const epoch = fc.option(fc.record({ hi: start, lo: start }), { nil: undefined });
/** What is written over one octet, or not. */
const damage = fc.option(fc.record({ at: fc.nat(), octet: fc.nat({ max: 255 }) }));

property(
  "an answer of ClaimSeq is decoded by hand as the generated code does it, damaged or not",
  fc.property(answers, epoch, damage, (answers, epoch, damage) => {
    const octets = ClaimSeqResponse.encode({ answers, epoch }).finish();
    if (damage !== null && octets.length > 0) octets[damage.at % octets.length] = damage.octet;
    expect(resultOf(() => decodeClaimSeq(octets))).toEqual(
      resultOf(() => ClaimSeqResponse.decode(octets)),
    );
  }),
  { runs: 2_000 },
);

function resultOf(decode: () => ClaimSeqResponse): ClaimSeqResponse | string {
  try {
    const { answers, epoch } = decode();
    return { answers, epoch };
  } catch {
    return "refused";
  }
}

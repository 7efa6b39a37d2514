import fc from "fast-check";
import { expect } from "vitest";
import { encodeClaimSeq } from "../../../src/client/claim-seq-request.ts";
import { ClaimSeqRequest } from "../../../src/gen/tsoracle/node/v1/node.ts";
import { readClaimSeq } from "../../../src/server/claim-request.ts";
import { strictly } from "../../../src/server/request.ts";
import { inMessages } from "../../support/oracle/ascii-claims.ts";
import { property } from "../../support/property.ts";

/** Numbers of every length. */
const number = fc.tuple(fc.nat({ max: 53 }), fc.maxSafeNat()).map(([bits, any]) => any % 2 ** bits);
const text = fc.oneof(
  { weight: 5, arbitrary: fc.string({ maxLength: 50 }) },
  fc.string({ unit: "grapheme", maxLength: 90 }),
  fc.constantFrom("x".repeat(40), "x".repeat(41), "x".repeat(300), "é"),
);
const block = fc.record({
  key: fc.oneof(fc.constantFrom("k", "invoices"), text),
  count: number.map((count) => count % 2 ** 32),
});
const session = fc.record({ id: number, serial: number, done: number });
const request = fc.record({
  blocks: fc.oneof({ weight: 9, arbitrary: fc.tuple(block) }, fc.array(block, { maxLength: 3 })),
  claim: fc.oneof(fc.constant(""), text),
  // mostly missing: a single one sends the whole call to the generated code
  sinceMs: fc.oneof({ weight: 9, arbitrary: fc.constant(undefined) }, number),
  session: fc.option(session, { nil: undefined, freq: 2 }),
});

property(
  "ClaimSeq is encoded and decoded by hand as the generated code does it",
  fc.property(fc.array(request, { maxLength: 3 }), (requests) => {
    const messages = requests.map(({ sinceMs, session, ...rest }) => ({
      ...rest,
      sinceMs: sinceMs === undefined ? undefined : BigInt(sinceMs),
      session: session && {
        id: BigInt(session.id),
        serial: BigInt(session.serial),
        done: BigInt(session.done),
      },
    }));
    const bytes = ClaimSeqRequest.encode({ requests: messages }).finish();
    expect(Buffer.from(encodeClaimSeq({ requests })).toString("hex")).toBe(
      Buffer.from(bytes).toString("hex"),
    );
    expect(inMessages(readClaimSeq(bytes))).toEqual(strictly(ClaimSeqRequest, 1)(bytes));
  }),
  { runs: 500 },
);

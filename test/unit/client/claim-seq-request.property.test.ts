import fc from "fast-check";
import { expect } from "vitest";
import { encodeClaimSeq } from "../../../src/client/connection/claim-seq-request.ts";
import { ClaimSeqRequest } from "../../../src/gen/tsoracle/node/v1/node.ts";
import { ClaimsTogether } from "../../../src/oracle/rules/claims/together.ts";
import { readClaimSeq } from "../../../src/server/rpc/claim-request.ts";
import { strictly } from "../../../src/server/rpc/request.ts";
import { toHex } from "../../support/decoding.ts";
import { inMessages } from "../../support/oracle/together.ts";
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

const sinceMs = fc.oneof(fc.constantFrom(undefined, 2 ** 35 - 1, 2 ** 35, 2 ** 42 - 1, 2 ** 42), {
  weight: 3,
  arbitrary: fc.integer({ min: 2 ** 35, max: 2 ** 42 - 1 }),
});
const claim = fc.oneof(
  { weight: 5, arbitrary: fc.string({ minLength: 1, maxLength: 3 }) },
  fc.integer({ min: 105, max: 120 }).map((length) => "x".repeat(length)), // lengths of two octets
  fc.string({ unit: "binary", minLength: 1, maxLength: 63, size: "max" }),
  fc.constantFrom("\ufeff", "x".repeat(255), "é".repeat(128)),
);

property(
  "so are claims for one block, with and without dates, also where calls are joined",
  fc.property(
    fc.array(fc.array(fc.record({ claim, sinceMs }), { minLength: 1, maxLength: 4 }), {
      maxLength: 3,
    }),
    fc.constantFrom("k", "k", "é", "k".repeat(128)),
    fc.constantFrom(1, 1, 128, 2 ** 32 - 1),
    (calls, key, count) => {
      const blocks = [{ key, count }];
      const together = calls.flatMap((call) => {
        const requests = call.map((each) => ({ ...each, blocks, session: undefined }));
        const messages = requests.map(({ sinceMs, ...rest }) => ({
          ...rest,
          sinceMs: sinceMs === undefined ? undefined : BigInt(sinceMs),
        }));
        const bytes = encodeClaimSeq({ requests });
        expect(toHex(bytes)).toBe(toHex(ClaimSeqRequest.encode({ requests: messages }).finish()));
        const received = readClaimSeq(bytes);
        expect(inMessages(received)).toEqual({ type: "read", request: { requests: messages } });
        const asked =
          received.type === "read" && "asked" in received.request && received.request.asked;
        const areShort = call.every((each) => Buffer.byteLength(each.claim) <= 255);
        expect(asked instanceof ClaimsTogether).toBe(areShort);
        return asked instanceof ClaimsTogether ? [asked] : [];
      });
      const joined = ClaimsTogether.joined(together);
      expect(joined?.areAscii ?? true).toBe(together.every(({ areAscii }) => areAscii));
      expect(joined?.apart() ?? []).toEqual(together.flatMap((each) => each.apart()));
    },
  ),
  { runs: 500 },
);

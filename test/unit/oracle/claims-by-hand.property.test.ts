import fc from "fast-check";
import { expect, test } from "vitest";
import { epoch } from "../../../src/base/epoch.ts";
import { U64_MAX } from "../../../src/base/u64.ts";
import { AllGranted, AsciiClaimsCommand } from "../../../src/oracle/rules/ascii-claims.ts";
import {
  decodeCommand,
  decodeOutcome,
  encodeCommand,
  encodeOutcome,
} from "../../../src/oracle/rules/claims-by-hand.ts";
import { commandCodec, outcomeCodec } from "../../../src/oracle/rules/codec.ts";
import type { OracleCommand } from "../../../src/oracle/rules/command.ts";
import { toHex } from "../../support/decoding.ts";
import { asciiClaims } from "../../support/oracle/ascii-claims.ts";
import { property } from "../../support/property.ts";

const count = fc.oneof(fc.nat({ max: 200 }), fc.nat({ max: 0xffff_ffff }));
const u64 = fc.oneof(fc.bigInt({ min: 0n, max: 9n }), fc.bigInt({ min: 0n, max: U64_MAX }));
const name = fc.oneof(
  { weight: 20, arbitrary: fc.string({ unit: "binary-ascii", maxLength: 40 }) },
  fc.constant("x".repeat(300)),
);
const command = fc
  .record({
    key: fc.constantFrom("k", "invoices", "é", "x".repeat(300), ""),
    count,
    names: fc.oneof(fc.tuple(name), fc.array(name, { minLength: 1, maxLength: 40 })),
    epoch: fc.bigInt({ min: 0n, max: 2n ** 128n - 1n }),
    isEarly: fc.boolean(),
    now: fc.oneof(
      { weight: 9, arbitrary: fc.integer({ min: 1_700_000_000_000, max: 2 ** 46 }) },
      fc.nat(),
    ),
  })
  .map(({ key, count, names, epoch: of, isEarly, now }) => {
    const claims = asciiClaims([{ key, count }], names);
    return new AsciiClaimsCommand(claims, { epoch: epoch(isEarly ? of >> 100n : of), now });
  });
const plain = ({ type, epoch, now, requests }: AsciiClaimsCommand): OracleCommand => ({
  ...{ type, epoch, now, requests },
});

/** As a replica sees it, in whichever way it was decoded. */
function read(decode: (bytes: Uint8Array) => OracleCommand, bytes: Uint8Array): unknown {
  try {
    const decoded = decode(bytes);
    return decoded instanceof AsciiClaimsCommand ? plain(decoded) : decoded;
  } catch (error) {
    return `${error}`;
  }
}

property(
  "commands for claims that came together are encoded and decoded by hand as by the shapes",
  fc.property(command, (asked) => {
    const bytes = encodeCommand(asked);
    expect(toHex(bytes)).toBe(toHex(commandCodec.encode(plain(asked))));
    expect(read(decodeCommand, bytes)).toEqual(plain(asked));
  }),
);

const octet = fc.oneof(fc.constantFrom(0x80, 0x90, 0xc0, 0xcc, 0xcf, 0xff), fc.nat({ max: 0xff }));
/** Mostly one octet is another one, in what all claims have in common; or some are added. */
const damage = fc.oneof(
  fc.record({ at: fc.nat({ max: 60 }), replaced: fc.constant(1), by: fc.tuple(octet) }),
  fc.record({
    at: fc.oneof(fc.nat(), fc.constant(-1)),
    replaced: fc.nat({ max: 2 }),
    by: fc.array(octet, { maxLength: 3 }),
  }),
);

property(
  "damaged ones are the same command for every replica, or none",
  fc.property(command, damage, (asked, { at, replaced, by }) => {
    const whole = [...encodeCommand(asked)];
    const from = at < 0 ? whole.length : at % whole.length;
    const bytes = Uint8Array.from(whole.toSpliced(from, replaced, ...by));
    expect(read(decodeCommand, bytes)).toEqual(read((each) => commandCodec.decode(each), bytes));
  }),
  { runs: 3_000 },
);

property(
  "so are their outcomes",
  fc.property(command, u64, (asked, first) => {
    const { blocks, length } = asked.claims;
    const size = blocks[0]?.count ?? 0;
    fc.pre(first + BigInt(size * length) <= U64_MAX);
    const granted = new AllGranted(first, size, length);
    const { answers } = granted;
    const bytes = encodeOutcome(granted);
    expect(toHex(bytes)).toBe(toHex(outcomeCodec.encode({ type: "claimed", answers })));
    expect(decodeOutcome(bytes, asked)).toMatchObject({ type: "claimed", answers });
    const repeated = answers.map((answer) => ({ ...answer, isRepeated: true }));
    const others = { type: "claimed", answers: repeated } as const;
    expect(decodeOutcome(outcomeCodec.encode(others), asked)).toEqual(others);
  }),
);

property(
  "an outcome with any other octet is read as by the shapes",
  fc.property(command, fc.maxSafeNat(), fc.nat(), octet, (asked, first, at, other) => {
    const { blocks, length } = asked.claims;
    const bytes = encodeOutcome(new AllGranted(BigInt(first), blocks[0]?.count ?? 0, length));
    bytes[at % bytes.length] = other;
    const answersBy = (decode: typeof decodeOutcome): unknown => {
      try {
        const outcome = decode(bytes, asked);
        return outcome.type === "claimed" ? outcome.answers : outcome;
      } catch (error) {
        return `${error}`;
      }
    };
    expect(answersBy(decodeOutcome)).toEqual(answersBy((each) => outcomeCodec.decode(each)));
  }),
  { runs: 1_000 },
);

test("values at the end of a sequence, and refusals after them, are read as they are", () => {
  const asked = new AsciiClaimsCommand(asciiClaims([{ key: "k", count: 5 }], ["a", "b"]), {
    epoch: epoch(1n),
    now: 1_734_567_890_123,
  });
  const refusal = { reason: "sequence-overflow", key: "k", next: U64_MAX } as const;
  const outcome = {
    type: "claimed",
    answers: [
      { type: "granted", starts: [U64_MAX - 2n], isRepeated: false },
      { type: "refused", refusal },
    ],
  } as const;
  expect(decodeOutcome(outcomeCodec.encode(outcome), asked)).toEqual(outcome);
});

test("copies of a command and of its outcome have all that they need", () => {
  const claims = asciiClaims([{ key: "k", count: 2 }], ["a", "b"]);
  const asked = new AsciiClaimsCommand(claims, { epoch: epoch(1n), now: 5 });
  expect(structuredClone(asked).requests).toEqual(claims.apart());
  const granted = new AllGranted(3n, 2, 2);
  expect(
    structuredClone(granted).answers.map((answer) => "starts" in answer && answer.starts),
  ).toEqual([[3n], [5n]]);
});

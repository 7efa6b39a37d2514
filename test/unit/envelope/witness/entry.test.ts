/** The bytes of a witness, and what an envelope makes of one. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { entryOutcomeCodec, frameCodec, type Part } from "../../../../src/envelope/frame.ts";
import { UNCONFIRMED_MAX } from "../../../../src/envelope/verdicts.ts";
import {
  countVerdictsWithin,
  decodeWitness,
  encodeWitness,
  hashNumbers,
  hashPlain,
  type Verdict,
} from "../../../../src/envelope/witness.ts";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../../src/lib/base/epoch.ts";
import { slot } from "../../../../src/lib/base/ids.ts";
import type { StateMachine } from "../../../../src/log.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";
import { TallyMachine } from "../../../support/paxos/tally-machine.ts";
import { property } from "../../../support/property.ts";

const anyVerdicts: fc.Arbitrary<Verdict[]> = fc
  .uniqueArray(fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }), { minLength: 1 })
  .chain((slots) =>
    fc.tuple(
      ...slots
        .toSorted((a, b) => a - b)
        .map((slot) =>
          fc.oneof(
            fc.nat(2 ** 32 - 1).map((numbers) => ({ type: "accepted" as const, slot, numbers })),
            fc.nat(15).map((part) => ({ type: "refused" as const, slot, part })),
          ),
        ),
    ),
  );

property(
  "a witness is decoded as it was encoded, and fits into the size that was planned for it",
  fc.property(anyVerdicts, (verdicts) => {
    const entry = encodeWitness(verdicts);
    expect(decodeWitness(frameCodec.decode(entry))).toEqual(verdicts);
    const fitting = countVerdictsWithin(entry.length - 1);
    if (verdicts.length > 1) expect(fitting).toBeLessThan(verdicts.length);
  }),
);

test("the bytes of a witness, and its hashes, never change", () => {
  const verdicts: Verdict[] = [
    { type: "accepted", slot: 7, numbers: 0x0102_0304 },
    { type: "refused", slot: 300, part: 1 },
  ];
  expect(toHex(encodeWitness(verdicts))).toBe(
    "92649292c4066f7261636c65c4077769746e65737392c4066f7261636c65c41392019292019207ce01020304920292cd012c01",
  );
  const channels = ["oracle", "stock", "oracle", "ledger"];
  // This is the published FNV-1a hash of "foobar".
  expect(hashNumbers(channels, ["foo", "x", "bar", "y"].map(encodeUtf8))).toBe(0xbf9c_f968);
  expect(hashPlain(false, encodeUtf8("foobar"))).toBe(0x7f39_f2d0);
  expect(hashPlain(true, encodeUtf8("foobar"))).toBe(0x7f39_f2d1);
});

describe("an envelope", () => {
  const ORDER = [part("oracle", "n1"), part("stock", "a1"), part("ledger", "a1")];
  const refusing = (method: "check" | "draft") => {
    const machine = new TallyMachine();
    if (method === "check") machine.check = () => encodeUtf8("no");
    else machine.tallies.set("a", 9);
    return machine;
  };

  test.each([
    ["ledger", () => ({ ledger: refusing("check") })],
    ["stock", () => ({ stock: refusing("draft") })],
  ])("names %s if that machine decides an entry differently", (name, createChanges) => {
    const accepted = createNode().witnessOf(ORDER);
    const refused = createNode(createChanges()).witnessOf(ORDER);
    expect(() => createNode(createChanges()).apply(ORDER, accepted)).toThrow(
      new RegExp(`^TSO_WRONG_FORMAT: ${name} refuses entry 1, .* Start that leader's release`),
    );
    expect(() => createNode().apply(ORDER, refused)).toThrow(`${name} accepts entry 1, `);
  });

  test("accepts another refusal, and other results from the application's machines", () => {
    const refused = createNode({ stock: refusing("draft") }).witnessOf(ORDER);
    const other = createNode({ ledger: refusing("check") });
    other.apply(ORDER, refused);
    const stock = new TallyMachine();
    stock.tallies.set("a", 3);
    const node = createNode({ stock });
    node.apply(ORDER, createNode().witnessOf(ORDER));
    expect([other.whole.skippedEntryWarning, node.whole.skippedEntryWarning]).toEqual([
      undefined,
      undefined,
    ]);
  });

  test("stops at other numbers from a reused oracle", () => {
    const oracle = new TallyMachine();
    const witness = createNode({ oracle }).witnessOf(ORDER);
    expect(() => createNode({ oracle }).apply(ORDER, witness)).toThrow(
      /ledger received other numbers for entry 1 .* including the oracle/,
    );
  });

  test("stops at other numbers after an entry without a witness, or after a snapshot", () => {
    const leader = createNode();
    leader.apply(ORDER);
    leader.verdicts.abandonThrough(1);
    const witness = leader.witnessOf(ORDER);
    const ledger = new TallyMachine();
    ledger.check = (_command, at?: { slot: number }) =>
      at?.slot === 1 ? new Uint8Array() : undefined;
    const replaying = createNode({ ledger });
    replaying.apply(ORDER, ORDER);
    const restored = createNode();
    restored.whole.stage().discard();
    restored.apply([part("ledger", "b1")], ORDER);
    for (const node of [replaying, restored]) {
      expect(() => node.apply(witness)).toThrow(
        /ledger received other numbers for entry 2 .* replace this node/,
      );
    }
  });

  test("excuses other numbers only up to unverifiedThrough", () => {
    const oracle = new TallyMachine();
    const leader = createNode({ oracle });
    const witnesses = [leader.witnessOf(ORDER), leader.witnessOf(ORDER)];
    const ledger = Object.assign(new TallyMachine(), { unverifiedThrough: 1 });
    const node = createNode({ oracle, ledger });
    node.apply(ORDER, witnesses[0] ?? []);
    expect(node.whole.skippedEntryWarning).toMatch(
      /other numbers for entry 1 .* unverifiedThrough/,
    );
    expect(() => node.apply(ORDER, witnesses[1] ?? [])).toThrow("other numbers for entry 3 ");
  });

  describe("compares a plain entry", () => {
    const PAYMENT = [part("ledger", "pay")];
    const createRelease = (verdict: "accepts" | "refuses" | "throws" | "none", result: string) => {
      const check = () => {
        if (verdict === "throws") throw new TypeError("unknown command");
        return verdict === "refuses" ? encodeUtf8(result) : undefined;
      };
      const methods = {
        check: verdict === "none" ? undefined : check,
        apply: () => encodeUtf8(result),
      };
      return createNode({ ledger: Object.assign(new TallyMachine(), methods) });
    };

    test("and stops if both its verdict and its result differ", () => {
      const accepted = createRelease("accepts", "paid").witnessOf(PAYMENT);
      const refused = createRelease("refuses", "no").witnessOf(PAYMENT);
      expect(() => createRelease("refuses", "no").apply(PAYMENT, accepted)).toThrow(
        /^TSO_WRONG_FORMAT: ledger refuses entry 1, .* its state would change/,
      );
      expect(() => createRelease("accepts", "paid").apply(PAYMENT, refused)).toThrow(
        "ledger accepts entry 1, ",
      );
    });

    test.each([
      ["a reworded refusal", "refuses", "no", "refuses", "too small"],
      ["an added field", "accepts", "paid", "accepts", "paid in EUR"],
      ["a rule that moves into check", "accepts", "no", "refuses", "no"],
      ["a rule that moves into apply", "refuses", "no", "accepts", "no"],
      ["a check that knows only commands with a number", "accepts", "paid", "throws", "done"],
      ["a release without check", "refuses", "no", "none", "too small"],
    ] as const)("and continues after %s", (_, verdict, result, laterVerdict, laterResult) => {
      const witness = createRelease(verdict, result).witnessOf(PAYMENT);
      const node = createRelease(laterVerdict, laterResult);
      const results = [encodeUtf8(laterResult)];
      expect(node.apply(PAYMENT)).toEqual({ type: "applied", results });
      node.apply(witness);
      expect(node.whole.skippedEntryWarning).toBeUndefined();
      expect(node.verdicts.oldestUnconfirmed).toBeUndefined();
    });
  });

  test("continues with a warning up to unverifiedThrough, and stops at a later entry", () => {
    const leader = createNode();
    const witnesses = [leader.witnessOf(ORDER), leader.witnessOf(ORDER)];
    const node = createNode({ ledger: Object.assign(refusing("check"), { unverifiedThrough: 1 }) });
    node.apply(ORDER, witnesses[0] ?? []);
    expect(node.whole.skippedEntryWarning).toMatch(/refuses entry 1, .* unverifiedThrough/);
    expect(() => node.apply(ORDER, witnesses[1] ?? [])).toThrow("ledger refuses entry 3, ");
  });

  test.each(["7", 7n, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY])(
    "refuses an unverifiedThrough of %s",
    (unverifiedThrough) => {
      const ledger = Object.assign(new TallyMachine(), { unverifiedThrough });
      expect(() => envelope({ ledger: ledger as never })).toThrow(
        /^TSO_INVALID_OPTION: unverifiedThrough of ledger/,
      );
    },
  );

  test("lets nobody propose a witness, and applies an entry that only begins like one", () => {
    const witness = createNode({ ledger: refusing("check") }).witnessOf(ORDER);
    const oracle = new TallyMachine();
    const node = createNode({ oracle });
    expect(node.whole.refuses?.(frameCodec.encode(witness))).toContain("shares a channel");
    oracle.draft = () => ({
      apply: () => ({ accepted: true, result: new Uint8Array() }),
      commit: () => undefined,
      abandon: () => undefined,
    });
    expect(node.apply(ORDER, [...witness, part("ledger", "b1")]).type).toBe("applied");
  });

  test("skips a witness in a later format, without a warning", () => {
    const node = createNode();
    const later = [part("oracle", "witness"), { channel: "oracle", command: fromHex("920290") }];
    expect(node.apply(ORDER, later).type).toBe("malformed");
    expect(node.whole.skippedEntryWarning).toBeUndefined();
    expect(node.verdicts.oldestUnconfirmed).toBe(1);
  });

  test("keeps a bounded number of verdicts under a leader that appends no witnesses", () => {
    const { verdicts } = createNode();
    const outcome = { type: "refused", part: 0, result: new Uint8Array() };
    for (let at = 1; at <= UNCONFIRMED_MAX + 1; at++) Object(verdicts).add(at, ORDER, outcome);
    expect(verdicts.oldestUnconfirmed).toBe(UNCONFIRMED_MAX / 2 + 1);
    expect(verdicts.unwitnessedThrough).toBe(UNCONFIRMED_MAX / 2);
  });
});

function part(channel: string, command: string): Part {
  return { channel, command: encodeUtf8(command) };
}

/** An envelope that is driven by hand. A tally stands in for the oracle. */
function createNode(changes: Record<string, StateMachine> = {}) {
  const whole = envelope({
    oracle: new TallyMachine(),
    stock: new TallyMachine(),
    ledger: new TallyMachine(),
    ...changes,
  });
  const verdicts = whole.recordVerdicts?.() ?? expect.unreachable();
  let last = 0;
  /** Returns the outcome of the last entry. */
  const apply = (...entries: (readonly Part[])[]) => {
    let outcome: Uint8Array = new Uint8Array();
    for (const parts of entries) {
      last += 1;
      const at = { slot: slot(last), epoch: epoch(1n), earlier: [] };
      outcome = whole.apply(frameCodec.encode(parts), at);
    }
    return entryOutcomeCodec.decode(outcome);
  };
  /** Applies an entry and its witness, as a leader does, and returns the witness. */
  const witnessOf = (parts: readonly Part[]) => {
    apply(parts);
    const witness = frameCodec.decode(verdicts.createWitness(0, 1_000).entry);
    apply(witness);
    return witness;
  };
  return { whole, verdicts, apply, witnessOf };
}

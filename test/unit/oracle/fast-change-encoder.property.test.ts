import * as fc from "fast-check";
import { expect } from "vitest";
import { pack } from "../../../src/lib/base/encoding/pack.ts";
import { joined } from "../../../src/lib/base/encoding/pieces.ts";
import { U64_MAX } from "../../../src/lib/base/encoding/u64.ts";
import { baseFrameOf, frameOf } from "../../../src/oracle/drivers/file-ops.ts";
import { ClaimStore } from "../../../src/oracle/rules/claims/store.ts";
import { changesCodec } from "../../../src/oracle/rules/codec.ts";
import { encodeChangesOp } from "../../../src/oracle/rules/fast-change-encoder.ts";
import { snapshotChunks } from "../../../src/oracle/rules/snapshot.ts";
import type { OracleChange } from "../../../src/oracle/rules/state.ts";
import { PHYSICAL_MS_MAX } from "../../../src/oracle/rules/timestamp.ts";
import { toHex } from "../../support/decoding.ts";
import { anyChanges, anyText } from "../../support/oracle/oracle-values.ts";
import { property } from "../../support/property.ts";

/** Generates integers of every bit length, capped at `max`. */
const upTo = (max: number) =>
  fc
    .tuple(fc.nat({ max: 53 }), fc.maxSafeNat())
    .map(([bits, any]) => Math.min(any % 2 ** bits, max));
const text = fc.oneof(
  anyText,
  fc.tuple(fc.string(), fc.constantFrom(0, 250, 300)).map(([start, more]) => start.padEnd(more)),
);
const anyClaim: fc.Arbitrary<Extract<OracleChange, { type: "claim" }>> = fc.record({
  type: fc.constant("claim" as const),
  key: text,
  name: text,
  claim: fc.record({
    first: fc.oneof(fc.bigInt({ min: 0n, max: 1_000n }), fc.bigInt({ min: 0n, max: U64_MAX })),
    count: upTo(0xffff_ffff),
    atMs: upTo(PHYSICAL_MS_MAX),
    sinceMs: fc.option(upTo(Number.MAX_SAFE_INTEGER), { nil: undefined }),
  }),
});

const whole = upTo(Number.MAX_SAFE_INTEGER);
const start = fc.bigInt({ min: 0n, max: U64_MAX });
const ofSession: fc.Arbitrary<OracleChange> = fc.oneof(
  fc.record({
    type: fc.constant("session" as const),
    id: whole,
    session: fc.record({ done: whole, usedAtMs: upTo(PHYSICAL_MS_MAX) }),
  }),
  fc.record({
    type: fc.constant("session-answer" as const),
    id: whole,
    serial: whole,
    outcome: fc.oneof(
      fc.record({
        type: fc.constant("granted" as const),
        starts: fc.array(start, { minLength: 1, maxLength: 2 }),
      }),
      fc.constant({ type: "refused", refusal: { reason: "invalid-key" } } as const),
    ),
  }),
);

const NONE = new Uint8Array();
/** Returns the hex of an entry's prefix. The changes follow it, and end the entry. */
const headOf = (op: unknown): string => toHex(joined(pack([3, op]))).slice(0, -"00".length);

property(
  "the fast encoder writes journal entries and snapshot chunks exactly as the shapes do",
  fc.property(
    fc.array(fc.oneof(anyClaim, ofSession), { minLength: 1, maxLength: 3 }),
    anyChanges,
    fc.constantFrom(1, 20),
    fc.nat(),
    fc.boolean(),
    (claims, others, times, part, last) => {
      const changes = Array.from({ length: times }, () => [...others, ...claims]).flat();
      const encoded = toHex(changesCodec.encode(changes)).slice("9203".length);
      const [entry] = frameOf({ opens: 1 }, changes).ops;
      expect(toHex(entry ?? NONE)).toBe(headOf([1, [0]]) + encoded);
      const [base] = baseFrameOf({ opens: 1 }, { part, last, changes }).ops;
      expect(toHex(base ?? NONE)).toBe(headOf([2, [part, last ? 1 : 0, 0]]) + encoded);
      const [chunk] = snapshotChunks(changes);
      expect(toHex(chunk ?? NONE)).toBe(headOf([1, [0, 0]]) + encoded);
    },
  ),
);

property(
  "claims are written as they are stored, without converting their names to strings",
  fc.property(fc.array(anyClaim, { maxLength: 20 }), (claims) => {
    const store = new ClaimStore();
    for (const claim of claims) store.set({ ...claim, name: claim.name.slice(0, 80) });
    const stored = [...store.entries()].map(({ item }) => item);
    const texts = stored.map(({ type, key, name, claim }) => ({ type, key, name, claim }));
    expect(toHex(encodeChangesOp(stored))).toBe(toHex(encodeChangesOp(texts)));
  }),
);

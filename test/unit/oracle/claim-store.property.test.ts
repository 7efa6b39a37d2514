import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { Frozen } from "../../../src/lib/base/collections/frozen-views.ts";
import type { Claim, ClaimChange } from "../../../src/oracle/rules/claims/claim.ts";
import { PAGE_CLAIMS } from "../../../src/oracle/rules/claims/page.ts";
import { type ClaimName, ClaimStore } from "../../../src/oracle/rules/claims/store.ts";
import { property } from "../../support/property.ts";

/**
 * Claim names. "Ã©" is the UTF-8 encoding of "é" read as Latin-1, and must not be confused with it.
 */
const NAMES = ["a", "b", "é", "Ã©", "ä\u{1f600}", "order-1", "order-2", "x".repeat(256)];
const togetherName = (number: number): string =>
  `${number % 2 === 0 ? "together" : "côte-à-côte"}-${number}`;
const id = fc.record({ key: fc.constantFrom("k", "kä"), name: fc.constantFrom(...NAMES) });
const claim = fc.record({
  first: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
  count: fc.integer({ min: 1, max: 2 ** 32 - 1 }),
  atMs: fc.maxSafeNat(),
  sinceMs: fc.option(fc.maxSafeNat(), { nil: undefined }),
});
/** Selects a view by counting back from the newest one. */
const back = fc.nat({ max: 2 });
const anyStep = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: fc.constant("set" as const), id, claim }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("delete" as const), id }) },
  // This step adds more claims than fit in one page.
  { weight: 1, arbitrary: fc.record({ type: fc.constant("fill" as const), claim }) },
  {
    weight: 4,
    arbitrary: fc.record({
      type: fc.constant("together" as const),
      count: fc.integer({ min: 1, max: 3_000 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("empty" as const) }) },
  {
    weight: 3,
    arbitrary: fc.record({ type: fc.constant("read" as const), count: fc.nat({ max: 9 }), back }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("freeze" as const) }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("release" as const), back }) },
);

type ClaimRecorded = Extract<ClaimChange, { readonly type: "claim" }>;

interface Reading {
  readonly view: Frozen<ClaimRecorded>;
  readonly entries: Iterator<ClaimRecorded>;
  readonly expected: ReadonlyMap<string, Claim>;
  readonly seen: Map<string, Claim>;
  released: boolean;
}

property(
  "claims are found by sequence and name, and a frozen view is not affected by later changes",
  fc.property(fc.array(anyStep, { maxLength: 80 }), (steps) => {
    const store = new ClaimStore();
    const model = new Map<string, Claim>();
    const addedBefore = new Map<string, number>();
    const readings: Reading[] = [];
    const textOf = ({ key, name }: ClaimName): string => JSON.stringify([key, name]);
    const set = ({ key, name }: ClaimName, claim: Claim): void => {
      const text = textOf({ key, name });
      if (!model.has(text)) addedBefore.set(text, store.added);
      store.set({ type: "claim", key, name, claim });
      model.set(text, claim);
    };
    const remove = ({ key, name }: ClaimName): void => {
      store.delete(key, name);
      model.delete(textOf({ key, name }));
    };
    const filled = Array.from({ length: 4_200 }, (_, at) => ({ key: "k", name: `filled-${at}` }));
    let together = 0;
    const takeAll = (count: number): void => {
      // The blocks are consecutive, so the store keeps them as one run.
      for (let at = 0; at < count; at++) {
        const date = count % 2 === 0 && at > 0 ? { sinceMs: at - 1 } : {};
        set(
          { key: "k", name: togetherName(together++) },
          { first: 7n + BigInt(2 * at), count: 2, atMs: 5, ...date },
        );
      }
    };
    const read = (reading: Reading, count: number): void => {
      for (let left = count; left > 0; left--) {
        const next = reading.entries.next();
        if (next.done === true) return;
        const text = textOf(next.value);
        expect(reading.seen.has(text), "each claim once").toBe(false);
        reading.seen.set(text, next.value.claim);
      }
    };
    for (const step of steps) {
      if (step.type === "set") {
        set(step.id, step.claim);
      } else if (step.type === "delete") {
        remove(step.id);
      } else if (step.type === "fill") {
        for (const name of filled) set(name, step.claim);
      } else if (step.type === "empty") {
        for (const name of filled) remove(name);
      } else if (step.type === "together") {
        takeAll(step.count);
      } else if (step.type === "freeze") {
        const view = store.freeze();
        const entries = view[Symbol.iterator]();
        const expected = new Map(model);
        readings.push({ view, entries, expected, seen: new Map(), released: false });
      } else {
        const reading = readings.at(-1 - step.back);
        if (reading === undefined || reading.released) continue;
        if (step.type === "read") {
          read(reading, step.count);
        } else {
          reading.view.release();
          reading.released = true;
        }
      }
      expect(store.size).toBe(model.size);
    }
    for (const key of ["k", "kä", "another"]) {
      for (const name of [
        ...NAMES,
        "filled-0",
        "filled-4199",
        togetherName(0),
        togetherName(999),
      ]) {
        expect(store.get(key, name)).toEqual(model.get(textOf({ key, name })));
      }
    }
    const entries = [...store.entries()].map(({ item }) => [textOf(item), item.claim]);
    expect(entries).toEqual([...model]);
    for (let from = 0; from <= store.added; from += 1_997) {
      expect([...store.entries(from)].map(({ item }) => textOf(item))).toEqual(
        [...model.keys()].filter((text) => (addedBefore.get(text) ?? 0) >= from),
      );
    }
    for (const reading of readings) {
      if (reading.released) {
        // `Frozen.release` ends a view, so what was read before must be a prefix of its claims.
        expect([...reading.seen]).toEqual([...reading.expected].slice(0, reading.seen.size));
        continue;
      }
      read(reading, Number.POSITIVE_INFINITY);
      expect([...reading.seen]).toEqual([...reading.expected]);
    }
  }),
);

const amount = fc.oneof(fc.nat({ max: 9 }), fc.nat({ max: 5_000 }), fc.constant(PAGE_CLAIMS));
const listingRound = fc.record({
  added: amount,
  sequences: fc.constantFrom(1, 2, 7, 5_000),
  expired: amount,
  read: amount,
});

property(
  "the claims of one sequence are listed once and in order, while claims arrive and expire",
  fc.property(
    fc.array(listingRound, { minLength: 1, maxLength: 5 }),
    fc.constantFrom("k0", "k1", "k6"),
    amount,
    (rounds, key, skipped) => {
      const store = new ClaimStore();
      const model: (ClaimName & { readonly order: number })[] = [];
      let from = skipped;
      let listing = store.entriesOf(key, from);
      for (const { added, sequences, expired, read } of rounds) {
        for (let index = 0; index < added; index++) {
          const order = store.added;
          const id = { key: `k${order % sequences}`, name: `order-${order}` };
          store.set({ type: "claim", ...id, claim: { first: BigInt(order), count: 1, atMs: 0 } });
          model.push({ ...id, order });
        }
        for (const id of model.splice(0, expired)) store.delete(id.key, id.name);

        const unread = model.filter((each) => each.key === key && each.order >= from);
        const names: string[] = [];
        while (names.length < read) {
          const next = listing.next();
          if (next.done === true) {
            listing = store.entriesOf(key, from);
            break;
          }
          names.push(next.value.item.name);
          from = next.value.order + 1;
        }
        expect(names).toEqual(unread.slice(0, read).map(({ name }) => name));
      }
    },
  ),
);

test("recording a claim again with another date replaces its date", () => {
  const store = new ClaimStore();
  for (const sinceMs of [3, 4, undefined, 3]) {
    const claim = { first: 7n, count: 1, atMs: 5, sinceMs };
    store.set({ type: "claim", key: "k", name: "a", claim });
    expect(store.get("k", "a")).toEqual(claim);
  }
});

test("a view of the claims that is released while it is read throws", () => {
  const store = new ClaimStore();
  const claim = { first: 7n, count: 1, atMs: 5, sinceMs: undefined };
  for (const name of NAMES) store.set({ type: "claim", key: "k", name, claim });
  const view = store.freeze();
  expect(() => {
    for (const _ of view) view.release();
  }).toThrow("TSO_CLOSED");
});

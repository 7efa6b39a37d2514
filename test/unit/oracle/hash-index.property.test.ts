import * as fc from "fast-check";
import { expect, test } from "vitest";
import { hashString } from "../../../src/lib/base/collections/hash.ts";
import { HashIndex } from "../../../src/oracle/rules/claims/hash-index.ts";
import { property } from "../../support/property.ts";

class Names {
  readonly #hash: (name: string) => number;
  readonly #names: string[] = [];
  readonly #index = new HashIndex<string>({
    isAt: (order, name) => this.#names[order] === name,
    textOf: (name) => name,
  });

  constructor(hash: (name: string) => number = hashString) {
    this.#hash = hash;
  }

  get size(): number {
    return this.#index.size;
  }

  find(name: string): number {
    return this.#index.find(name, this.#hash(name));
  }

  add(name: string): number {
    const order = this.#names.push(name) - 1;
    this.#index.add(name, this.#hash(name), order);
    return order;
  }

  delete(name: string): void {
    this.#index.delete(name, this.#hash(name), this.find(name));
  }
}

/** The steps add enough keys to split the index's parts and fill them again. */
const steps = fc.array(
  fc.record({
    type: fc.constantFrom("add", "add", "delete"),
    from: fc.nat({ max: 3_000 }),
    count: fc.nat({ max: 1_000 }),
  }),
  { maxLength: 12 },
);
const hashes: readonly (readonly [string, (name: string) => number])[] = [
  ["of any keys", hashString],
  ["that differ in few bits", (name) => (hashString(name) % 5) << 20],
  ["that are all the same", () => -1],
  ["that are 0 or 1", (name) => Number(name) % 2],
  ["that crowd at the end of a part", (name) => hashString(name) | (-1 << 26)],
  ["that differ in their highest bits only", (name) => Number(name) << 22],
];

for (const [name, hash] of hashes) {
  property(
    `the index finds exactly the keys that were added and not deleted, with hashes ${name}`,
    fc.property(steps, (all) => {
      const names = new Names(hash);
      const model = new Map<string, number>();
      for (const { type, from, count } of all) {
        const asked = Array.from({ length: count }, (_, index) => `${from + index}`);
        const fresh = asked.filter((name) => !model.has(name));
        if (type === "add") for (const name of fresh) model.set(name, names.add(name));
        else for (const name of asked) if (model.delete(name)) names.delete(name);
      }
      expect(names.size).toBe(model.size);
      for (let number = 0; number < 4_000; number += 1) {
        const order = model.get(`${number}`) ?? -1;
        expect(names.find(`${number}`)).toBe(order);
      }
    }),
    { runs: 15 },
  );
}

test("keys in several chunks are found, and absent keys are not", () => {
  const numbered = (prefix: string) => Array.from({ length: 100_000 }, (_, at) => prefix + at);
  const names = new Names();
  for (const name of numbered("order-")) names.add(name);
  expect(numbered("order-").every((name, order) => names.find(name) === order)).toBe(true);
  expect(numbered("other-").every((name) => names.find(name) === -1)).toBe(true);
});

test("order numbers may exceed 32 bits", () => {
  const orders = [2 ** 32 - 2, 2 ** 32 - 1, 2 ** 32, 2 ** 40 + 7];
  const index = new HashIndex<number>({ isAt: (order, key) => order === key, textOf: String });
  for (const order of orders) index.add(order, 5, order);
  expect(orders.map((order) => index.find(order, 5))).toEqual(orders);
  index.delete(2 ** 32 - 1, 5, 2 ** 32 - 1);
  expect(orders.map((order) => index.find(order, 5))).toEqual([orders[0], -1, ...orders.slice(2)]);
});

test("a key beyond a full part is not mistaken for one whose order has the same low bits", () => {
  const orders = new Set([...Array(1_000).keys(), 2 ** 32]);
  const isAt = (order: number, key: number): boolean => order === key && orders.has(order);
  const index = new HashIndex<number>({ isAt, textOf: String });
  for (const order of orders) index.add(order, 5, order);
  index.delete(2 ** 32, 5, 2 ** 32);
  orders.delete(2 ** 32);
  expect([0, 2 ** 32].map((order) => index.find(order, 5))).toEqual([0, -1]);
});

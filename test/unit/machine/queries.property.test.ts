/** The types of bounds, and pages, in tables and indexes. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { toIndexSpec } from "../../../src/machine/tables/index-view.ts";
import { compareKeys, type Key } from "../../../src/machine/tables/keys.ts";
import type { Page } from "../../../src/machine/tables/pages.ts";
import type { RowsByTable } from "../../../src/machine/tables/rows.ts";
import { Scope } from "../../../src/machine/tables/scope.ts";
import { TableView } from "../../../src/machine/tables/table.ts";
import { property } from "../../support/property.ts";

/** Writes each row in a separate scope, as commands do. A row of `undefined` is a deletion. */
function fill(rows: readonly (readonly [Key, unknown])[], name = "t"): TableView {
  const indexes = [toIndexSpec(name, "by", ["a", "b"]), toIndexSpec(name, "other", ["a", "b"])];
  let tables: RowsByTable = new Map();
  for (const [key, row] of rows) {
    const scope = new Scope(tables, { write: () => undefined }, indexes);
    const view = new TableView(name, scope, indexes);
    if (row === undefined) view.delete(key);
    else view.set(key, row);
    tables = new Map([...tables, ...scope.changed]);
  }
  return new TableView(name, new Scope(tables, undefined, indexes), indexes);
}

const withKeys = (...keys: Key[]) => fill(keys.map((key) => [key, 0]));
const REFUSED = "TSO_INVALID_ARGUMENT";
const DAY = new Date("2025-01-01");

test.each([
  [2025, "2025"],
  [2025n, " 2025\n"],
  [-1.5, "-1.5"],
  [DAY, DAY.toISOString()],
  [DAY, "2025-01-01"],
  [true, "true"],
])("an index refuses %o for its text %o, and the reverse", (value, text) => {
  for (const [stored, bound] of [
    [value, text],
    [text, value],
  ]) {
    const index = fill([[1, { a: "acme", b: stored }]]).index("by");
    for (const name of ["from", "after", "before", "prefix"]) {
      expect(() => index.keys({ [name]: ["acme", bound] })).toThrow(REFUSED);
    }
    expect(() => index.get(["acme", bound])).toThrow(REFUSED);
    expect(() => index.keys({ after: ["acme", stored, "1"] })).toThrow(REFUSED);
    expect(index.get(["acme", stored])).toEqual({ a: "acme", b: stored });
  }
});

test("a table refuses the text of its keys and of their elements, and the reverse", () => {
  expect(() => withKeys(1, 2).keys({ before: "2" })).toThrow("the string '2' where only numbers");
  expect(() => withKeys("", "2").values({ after: 1 })).toThrow(
    "only strings are stored, such as '2'",
  );
  expect(() => withKeys(["a", 1]).page({ from: ["a", "1"] })).toThrow(REFUSED);
  const unmixed = fill([
    [1, 0],
    ["x", 0],
    ["x", 1],
    ["x", undefined],
  ]);
  expect(() => unmixed.keys({ before: "2" })).toThrow(REFUSED);
  expect(() => unmixed.keys(null as never)).toThrow("a range of table t is null");
});

test("an undefined prefix is refused by tables, indexes and pages, even without rows", () => {
  const range = { prefix: undefined as never };
  for (const table of [fill([]), fill(ROWS)]) {
    for (const source of [table, table.index("by")]) {
      for (const method of ["keys", "values", "entries", "page"] as const) {
        expect(() => source[method](range)).toThrow(
          /TSO_INVALID_ARGUMENT: the prefix .* undefined/,
        );
      }
      expect(() => source.page({ ...range, token: null })).toThrow("is undefined");
      expect(source.keys({ after: undefined, limit: undefined })).toEqual(source.keys());
    }
  }
});

test("a prefix that no key's type can match is refused", () => {
  expect(() => withKeys(["a", 1]).keys({ prefix: "a" })).toThrow("Pass prefix: [value]");
  expect(() => withKeys([7, 1]).page({ prefix: "7" })).toThrow("Pass prefix: [value]");
  expect(() => withKeys("a/1").keys({ prefix: ["a"] })).toThrow("Pass a string");
  expect(() => withKeys("a/1").keys({ prefix: [] })).toThrow("Pass a string");
  expect(withKeys().keys({ prefix: "a" })).toEqual([]);
  expect(withKeys("a/1", ["a", 1]).keys({ prefix: "a" })).toEqual(["a/1"]);
  expect(withKeys("settings").keys({ prefix: ["order"] })).toEqual([]);
});

test("sentinels and tables that mix types are accepted", () => {
  expect(withKeys(1, 2).keys({ before: "\uffff" })).toEqual([1, 2]);
  expect(withKeys("a").keys({ from: 0 })).toEqual(["a"]);
  expect(withKeys(1, "x").keys({ before: "2" })).toEqual([1]);
  expect(withKeys(["a", 1], ["b", "x"]).keys({ prefix: ["a", "1"] })).toEqual([]);
  expect(withKeys(["user", 1]).keys({ prefix: ["order", "1"] })).toEqual([]);
});

const number = fc.oneof(fc.nat(3), fc.bigInt(0n, 3n));
const text = fc.constantFrom("", "1", "2", "true", "2025-01-01", "é/+&", "\uffff");
const keyType = fc.constantFrom<fc.Arbitrary<Key>>(
  number,
  text,
  fc.tuple(text, number),
  fc.oneof(fc.tuple(fc.constant("n"), number), fc.tuple(fc.constant("s"), text)),
);
const fieldType = fc.constantFrom<fc.Arbitrary<unknown>>(
  number,
  text,
  fc.boolean(),
  fc.date({ noInvalidDate: true }),
);
const rangeOf = <T>(bound: fc.Arbitrary<T>) =>
  fc.record(
    { from: bound, after: bound, before: bound, reverse: fc.boolean() },
    { requiredKeys: [] },
  );
/** app.md, "Indexes": a row with such a field is not indexed. */
const orMissing = <T>(field: fc.Arbitrary<T>) =>
  fc.oneof({ weight: 8, arbitrary: field }, fc.constantFrom(null, undefined));
/** Each bound has the type of its field, because app.md, "Tables", may refuse any other. */
const typedCase = fc.tuple(keyType, fieldType, fieldType).chain(([key, a, b]) =>
  fc.record({
    rows: fc.array(
      fc.tuple(key, fc.option(fc.record({ a: orMissing(a), b: orMissing(b) }), { nil: undefined })),
      {
        size: "medium",
      },
    ),
    tableRange: rangeOf(key),
    indexRange: rangeOf(fc.oneof(fc.tuple(a), fc.tuple(a, b), fc.tuple(a, b, key))),
    prefix: fc.option(fc.tuple(a), { nil: undefined }),
    limit: fc.integer({ min: 1, max: 3 }),
  }),
);

function isIndexed(row: unknown): boolean {
  return Object.values(Object(row)).every((field) => field !== null && field !== undefined);
}

function readAll(read: (token: string | null) => Page<Key, unknown>): [Key, unknown][] {
  const found: [Key, unknown][] = [];
  let token: string | null = null;
  do {
    const { entries, next } = read(token);
    if (token !== null) expect(entries).not.toEqual([]);
    found.push(...entries);
    expect(found.length).toBeLessThan(200);
    const url = new URL(`http://localhost/${next === undefined ? "" : `?token=${next}`}`);
    token = JSON.parse(JSON.stringify(url.searchParams.get("token")));
  } while (token !== null);
  return found;
}

property(
  "a well-typed query is never refused, and its pages have each of its rows once, in order",
  fc.property(typedCase, ({ rows, tableRange, indexRange, prefix, limit }) => {
    const table = fill(rows);
    expect(readAll((token) => table.page({ ...tableRange, limit, token }))).toEqual(
      table.entries(tableRange),
    );
    const index = table.index("by");
    const indexed = table.entries().filter(([, row]) => isIndexed(row));
    expect(index.entries().toSorted(([a], [b]) => compareKeys(a, b))).toEqual(indexed);
    const range = { ...indexRange, ...(prefix && { prefix }) };
    expect(readAll((token) => index.page({ ...range, limit, token }))).toEqual(
      index.entries(range),
    );
  }),
  { runs: 500, quickRuns: 100 },
);

const ROWS = ["a", "b", "c", "d"].map((key) => [key, { a: 1, b: 1 }] as const);

test("a token survives the deletion of its row, and cannot leave the range", () => {
  const keysOf = ({ entries }: Page<Key, unknown>) => entries.map(([key]) => key);
  const table = fill(ROWS);
  const token = table.page({ limit: 1 }).next;
  expect(keysOf(fill(ROWS.slice(1)).page({ token }))).toEqual(["b", "c", "d"]);
  expect(keysOf(table.page({ token, after: "c" }))).toEqual(["d"]);
  const back = table.page({ limit: 1, reverse: true }).next;
  expect(keysOf(table.page({ token: back, reverse: true, before: "b" }))).toEqual(["a"]);
});

test("a token that is damaged, misplaced or from another query is refused", () => {
  const table = fill(ROWS);
  const token = table.page({ limit: 1 }).next ?? "";
  const damaged = [...token].flatMap((each, at) => [
    token.slice(0, at),
    token.slice(0, at) + (each === "A" ? "B" : "A") + token.slice(at + 1),
  ]);
  for (const each of [...damaged, `${token}=`, 7, [token]]) {
    expect(() => table.page({ token: each as string })).toThrow("is damaged");
  }
  const ofIndex = table.index("by").page({ limit: 1 }).next;
  for (const query of [
    () => fill(ROWS, "u").page({ token }),
    () => table.index("by").page({ token }),
    () => table.index("other").page({ token: ofIndex }),
    () => table.page({ token, reverse: true }),
    () => table.page({ token, prefix: "a" }),
    () => table.page({ after: token }),
    () => table.page(token as never),
    () => table.page({ limit: 0 }),
  ]) {
    expect(query).toThrow(REFUSED);
  }
});

/** Values and tables, compared with naive models. */
import { deepStrictEqual } from "node:assert";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodeValue, encodeValue } from "../../../src/machine/encoding/values.ts";
import { compareKeys, type Key } from "../../../src/machine/tables/keys.ts";
import { Rows, type RowsByTable } from "../../../src/machine/tables/rows.ts";
import { Scope } from "../../../src/machine/tables/scope.ts";
import { TableView } from "../../../src/machine/tables/table.ts";
import { decodeWrites, WriteSet } from "../../../src/machine/tables/writes.ts";
import { property } from "../../support/property.ts";

/** Leaves out only what app.md, "Values", rejects or changes. */
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, undefined, true, false),
    fc.double({ noNaN: true }).map((each) => each + 0),
    fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
    fc.string({ unit: "binary" }),
    fc.date({ noInvalidDate: true }),
    fc.uint8Array(),
    fc.array(tie("value")),
    fc.dictionary(
      fc.constantFrom("a", "", "7", "toJSON", "constructor", "hasOwnProperty", "é"),
      tie("value"),
      {
        noNullPrototype: true,
      },
    ),
  ),
}));

property(
  "a value survives encoding and decoding",
  fc.property(value, (each) => {
    deepStrictEqual(decodeValue(encodeValue("a value", each)), each);
  }),
  { runs: 1_000 },
);

const circular: unknown[] = [];
circular.push(circular);

test.each([
  ["NaN", { total: Number.NaN }],
  ["Map", new Map()],
  ["Float64Array", new Float64Array(1)],
  ["function", [() => 1]],
  ["64 bits", 2n ** 64n],
  ["surrogate", "\ud800"],
  ["invalid Date", new Date(Number.NaN)],
  ["__proto__", JSON.parse('{"__proto__":1}')],
  ["circular", circular],
  ["262144", "é".repeat(200_000)],
])("a value that would change is rejected: %s", (part, each) => {
  expect(() => encodeValue("a value", each)).toThrow(part);
});

test("numbers sort first and by value, then strings, then tuples", () => {
  const sorted: Key[] = [-1.5, 2n, 10, "", "10", "2", [], [2], [2, 1n], [2, "a"], [10], ["a"]];
  expect(sorted.toReversed().sort(compareKeys)).toEqual(sorted);
});

/** No string looks like a number, because app.md, "Tables", refuses such a bound among numbers. */
const part = fc.oneof(
  fc.constantFrom(-1, 0, 1, 1.5, 2, 3),
  fc.bigInt(-1n, 3n),
  fc.string({ unit: fc.constantFrom("a", "\uffff"), maxLength: 3 }),
);
const tuple = fc.array(part, { maxLength: 2 });
const key = fc.oneof(part, tuple);
const writes = fc.array(fc.tuple(key, fc.option(fc.nat(), { nil: undefined })), { size: "large" });
const range = fc.record(
  {
    from: key,
    after: key,
    before: key,
    prefix: fc.oneof(fc.constantFrom("", "a", "a\uffff"), tuple),
    reverse: fc.boolean(),
    limit: fc.nat(9),
  },
  { requiredKeys: [] },
);

function hasPrefix(each: Key, prefix: string | readonly unknown[]): boolean {
  if (typeof prefix === "string") return typeof each === "string" && each.startsWith(prefix);
  return Array.isArray(each) && compareKeys(each.slice(0, prefix.length), prefix as Key) === 0;
}

/** Whether a prefix cannot match because of its type, in a table where the other type could. */
function isMistyped(prefix: string | readonly unknown[], keys: readonly Key[]): boolean {
  const strings = keys.filter((each) => typeof each === "string");
  const hasTuples = keys.some((each) => Array.isArray(each) && each.length > 0);
  if (typeof prefix === "string") return hasTuples && strings.length === 0;
  const [start = ""] = prefix;
  return !hasTuples && typeof start === "string" && strings.some((each) => each.startsWith(start));
}

property(
  "a scan returns what a sorted list does, also after a rollback and from the logged writes",
  fc.property(writes, writes, fc.array(range), (kept, undone, ranges) => {
    const write = (base: RowsByTable, list: typeof kept) => {
      const recorder = new WriteSet(() => 0);
      const writing = new Scope(base, recorder);
      const view = new TableView("t", writing);
      for (const [at, row] of list) row === undefined ? view.delete(at) : view.set(at, row);
      return { tables: writing.changed, logged: recorder.encode() };
    };
    const { tables, logged } = write(new Map(), kept);
    write(tables, undone);
    const replica = new Rows();
    for (const each of decodeWrites(logged)) replica.set(each.key, each.row);

    const model = kept
      .filter(
        ([at], index) => !kept.slice(index + 1).some(([later]) => compareKeys(at, later) === 0),
      )
      .filter(([, row]) => row !== undefined)
      .sort(([a], [b]) => compareKeys(a, b));
    expect(new TableView("t", new Scope(new Map([["t", replica]]))).entries()).toEqual(model);
    const rebuilt = new Rows();
    for (const pair of replica.entries()) rebuilt.set(...pair);
    expect(tables.get("t")?.bytes ?? 0, "the size does not depend on the history").toBe(
      rebuilt.bytes,
    );
    for (const each of [{}, ...ranges] as typeof ranges) {
      const { from, after, before, prefix, reverse, limit } = each;
      const matching = model.filter(
        ([at]) =>
          (from === undefined || compareKeys(at, from) >= 0) &&
          (after === undefined || compareKeys(at, after) > 0) &&
          (before === undefined || compareKeys(at, before) < 0) &&
          (prefix === undefined || hasPrefix(at, prefix)),
      );
      const expected = (reverse ? matching.toReversed() : matching).slice(0, limit);
      const scan = () => new TableView("t", new Scope(tables)).entries(each);
      const keys = model.map(([at]) => at);
      if (prefix !== undefined && isMistyped(prefix, keys)) expect(scan).toThrow("matches none");
      else expect(scan()).toEqual(expected);
    }
  }),
  { runs: 300 },
);

test("changing a row or a key that was stored or read does not change the table", () => {
  const view = new TableView("t", new Scope(new Map(), new WriteSet(() => 0)));
  const at = ["a"];
  const row = { bytes: Uint8Array.of(1) };
  view.set(at, row);
  at[0] = "b";
  for (const each of [row, view.get(["a"]) as typeof row]) each.bytes.fill(9);
  expect(view.entries()).toEqual([[["a"], { bytes: Uint8Array.of(1) }]]);
});

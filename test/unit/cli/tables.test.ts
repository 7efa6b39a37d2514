import { parse } from "csv-parse/sync";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findRow } from "../../../src/cli/tables/find-row.ts";
import { type CsvOptions, formatCsv } from "../../../src/cli/tables/formats.ts";
import { selectRows } from "../../../src/cli/tables/select-rows.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { formatValue } from "../../../src/machine/json/format.ts";
import { createState, openRows } from "../../../src/machine/state.ts";
import { createMarker, type StoredIndex } from "../../../src/machine/tables/catalog.ts";
import { toIndexSpec } from "../../../src/machine/tables/index-view.ts";
import { writeIndexed } from "../../../src/machine/tables/indexes.ts";
import type { Key } from "../../../src/machine/tables/keys.ts";
import { Rows, toStoredRow } from "../../../src/machine/tables/rows.ts";
import { silentReporter } from "../../../src/recovery/reporter.ts";
import { property } from "../../support/property.ts";

function createRows(pairs: readonly [Key, unknown][]): Rows {
  const rows = new Rows();
  for (const [key, row] of pairs) rows.set(key, toStoredRow(encodeValue("a row", row)));
  return rows;
}

const toCsv = (...pairs: [Key, unknown][]): string =>
  [...formatCsv(createRows(pairs), silentReporter)].join("");

const TAGS = new Map<string, (text: string) => unknown>([
  ["$bigint", BigInt],
  ["$number", Number],
  ["$date", (text) => new Date(text)],
  ["$bytes", (text) => new Uint8Array(Buffer.from(text, "base64"))],
  ["$undefined", () => undefined],
]);

/** Reads the format as the manual describes it. */
function untag(json: unknown): unknown {
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return json.map(untag);
  const fields = Object.entries(json);
  for (const [name, text] of fields) if (TAGS.has(name)) return TAGS.get(name)?.(text);
  return Object.fromEntries(fields.map(([name, each]) => [name.replace(/^\$/, ""), untag(each)]));
}

const values = fc.anything({
  key: fc.constantFrom(...TAGS.keys(), "$$date", "$", "", "a", "toJSON"),
  values: [
    fc.constantFrom(undefined, null, true, Number.NaN, -0, Infinity, -Infinity),
    fc.double(),
    fc.bigInt(),
    fc.string({ unit: "binary" }),
    fc.date({ noInvalidDate: true }),
    fc.uint8Array(),
  ],
});

property(
  "every value is restored from its JSON",
  fc.property(values, (value) => {
    expect(untag(JSON.parse(formatValue(value)))).toStrictEqual(value);
  }),
);

const texts = fc.string({ unit: fc.constantFrom(..."=+-@＝ \t\r\n;,\"'[]\\1né"), maxLength: 6 });

property(
  "no key, column name or cell is a formula with any delimiter, and only apostrophes are added",
  fc.property(texts, texts, texts, (key, name, text) => {
    const csv = toCsv([key, { [name]: text }]);
    const cells: string[] = parse(csv, { bom: true }).flat();
    const pieces = csv.replace(/^"-1+",/m, "").split(/[;\t\r\n]/);
    for (const cell of [...cells.filter((each) => !/^-1+$/.test(each)), ...pieces]) {
      expect(cell).not.toMatch(/^[\s"]*[-=+@＝]/);
    }
    const strip = (cell: string): string => cell.replaceAll("'", "");
    expect(cells.map(strip)).toEqual(["key", name, key, text].map(strip));
  }),
  { runs: 500 },
);

test("CSV has a column for every field, and keeps long numbers and non-ASCII text", () => {
  expect(
    toCsv(
      [1, { key: "Zoë 東京", n: -5 }],
      [2, { n: 2n ** 63n, more: [1n] }],
      [3, { key: "007", n: "1234567890123456", more: Uint8Array.of(248) }],
      [["a", 4], new Date(0)],
    ).split("\r\n"),
  ).toEqual([
    '\ufeff"key","key.1","key.2","row.key","n","more","row"',
    '1,,,"Zoë 東京",-5,,',
    `2,,,,"'9223372036854775808","[{""$bigint"":""1""}]",`,
    `3,,,"'007","'1234567890123456","'+A==",`,
    ',"a",4,,,,"1970-01-01T00:00:00.000Z"',
    "",
  ]);
});

test("a negative amount stays a number, unless a spreadsheet would alter or run it", () => {
  const readCell = (text: string) => parse(toCsv([1, text]), { bom: true })[1]?.[1];
  for (const text of ["-40.00", "-1", "-0.5", "-.5"]) expect(readCell(text)).toBe(text);
  for (const text of ["-1+1", "-A1", "-", "--1", "-1e5", "-007", "-1234567890123456"]) {
    expect(readCell(text)).toBe(`'${text}`);
  }
});

function exportCsv(rows: readonly object[], options?: CsvOptions) {
  const notes: string[] = [];
  const reporter = { ...silentReporter, note: (text: string) => void notes.push(text) };
  const lines = [...formatCsv(createRows([...rows.entries()]), reporter, options)];
  return { header: lines[0], lines, notes };
}

property(
  "without a warning, the order of the columns does not depend on the order of the rows",
  fc.property(fc.array(fc.shuffledSubarray(["a", "b", "c"]), { maxLength: 4 }), (lists) => {
    const rows = lists.map((names) => Object.fromEntries(names.map((name) => [name, 0])));
    const { header, notes } = exportCsv(rows);
    if (notes.length === 0) expect(exportCsv(rows.toReversed()).header).toBe(header);
  }),
  { runs: 500 },
);

test("listed columns keep their order and number, whatever the rows are", () => {
  const rows = [
    { net: 1, tax: 2 },
    { tax: 4, net: 3 },
  ];
  expect(exportCsv(rows).notes).toEqual([expect.stringContaining("--columns")]);
  expect(exportCsv([{ net: 1, tax: 2 }, { net: 3 }]).notes).toEqual([]);
  expect(exportCsv(rows, { isPlain: true, columns: ["tax", "net"] })).toMatchObject({
    lines: ['"tax","net"\n', "2,1\n", "4,3\n"],
    notes: [],
  });
  expect(exportCsv(rows.slice(1), { isPlain: true, columns: ["net", "tip"] })).toMatchObject({
    lines: ['"net","tip"\n', "3,\n"],
    notes: [expect.stringContaining("tip")],
  });
});

const INDEX = toIndexSpec("t", "by", ["value"]);

function select(values: unknown[], prefix: string[], indexes: StoredIndex[] = [INDEX], range = {}) {
  const state = { ...createState(), catalog: { indexes } };
  for (const [key, value] of values.entries()) {
    const row = toStoredRow(encodeValue("a row", { value }));
    writeIndexed((name) => openRows(state, name), indexes, { table: "t", key, row });
  }
  const rows = selectRows(state, { table: "t", index: "by", prefix, ...range }, silentReporter);
  return [...rows.entries()].map(([key]) => values[Number(key)]);
}

test("a prefix is read as the type of the indexed value, and must select a row", () => {
  const cases: [string, unknown][] = [
    ["2025", 2025],
    ["-1.50", -1.5],
    ["007x", "007x"],
    ["true", true],
    ["1", 1],
    ["9007199254740993", 2n ** 53n + 1n],
    ["9007199254740992", 2 ** 53],
    ["1970-01-01T01:00+01:00", new Date(0)],
  ];
  const values = cases.map(([, value]) => value);
  for (const [word, value] of cases) expect(select(values, [word])).toEqual([value]);
  for (const word of ["", "0", "007", "false", "1970-01-01"]) {
    expect(() => select(values, [word])).toThrow("no row matches");
  }
  expect(() => select([null], [])).toThrow("null or missing");
});

test("a range includes its start, excludes its end, and is read as the field's type", () => {
  const between = (values: unknown[], from?: string, before?: string) =>
    select(values, [], [INDEX], { from, before });
  const days = ["2026-12-31", "2027-01-01", "2027-01-31", "2027-02-01"];
  expect(between(days, "2027-01", "2027-02")).toEqual(["2027-01-01", "2027-01-31"]);
  expect(between([2, 9, 10, 100], "9", "100")).toEqual([9, 10]);
  expect(between([-1.5, 0, 2], undefined, "0")).toEqual([-1.5]);
  expect(between([2n ** 53n, 2n ** 53n + 1n], "9007199254740993")).toEqual([2n ** 53n + 1n]);
  const times = [-1, 0, 999, 1_000].map((ms) => new Date(ms));
  expect(between(times, "1970-01-01T01:00+01:00", "1970-01-01T00:00:01Z")).toEqual(
    times.slice(1, 3),
  );
  const misused = expect.objectContaining({ exitCode: 2 });
  expect(() => between(times, "1970-01-01")).toThrow(misused);
  expect(() => between([1], "January")).toThrow(misused);
  expect(() => between([1], "")).toThrow(misused);
  expect(() => select([1], ["1"], [INDEX], { from: "1" })).toThrow(misused);
  expect(() => between(days, "2027-03")).toThrow(expect.objectContaining({ exitCode: 1 }));
});

test("an index that may lack rows is refused", () => {
  expect(() => select([1], [], [{ ...INDEX, build: {} }])).toThrow("not built");
  expect(() => select([1], [], [createMarker(INDEX, "a duplicate")])).toThrow("a duplicate");
  expect(() => select([1], [], [INDEX, toIndexSpec("t", "by", ["x"])])).toThrow("two definitions");
});

test("CSV refuses more columns than a sheet has", () => {
  const wide = Object.fromEntries(Array.from({ length: 16_384 }, (_, at) => [at, 0]));
  expect(() => toCsv([1, wide])).toThrow("16384");
});

const parts = fc.oneof(
  texts,
  fc.bigInt(-(2n ** 63n), 2n ** 63n),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((each) => each + 0),
);

property(
  "the JSON of a key selects that key, even among keys that are spelled alike",
  fc.property(fc.oneof(parts, fc.array(parts)), (key) => {
    const json = formatValue(key);
    const rows = createRows([key, json, String(key), [json]].map((each) => [each, 0]));
    expect(findRow("t", rows, [json])[0]).toEqual(key);
  }),
);

test("a long number does not select the double to which it would be rounded", () => {
  const rows = createRows([[2 ** 60, 0]]);
  expect(findRow("t", rows, ["1152921504606846976"])[0]).toBe(2 ** 60);
  expect(() => findRow("t", rows, ["1152921504606847000"])).toThrow("1.152921504606847e+18");
});

test("keys are found as people type them", () => {
  const keys = ["007", "8", -1.5, 2n ** 53n, ["acme", 42n], ["b", 1], ["b", "1"]];
  const rows = createRows(keys.map((key) => [key, 0]));
  const find = (...words: string[]) => findRow("t", rows, words)[0];
  for (const key of keys.slice(0, 4)) expect(find(String(key))).toBe(key);
  for (const words of [["acme", "42"], ["acme,42"], ['["acme", 42]'], ["[ 'acme', 42n ]"]]) {
    expect(find(...words)).toEqual(["acme", 42n]);
  }
  for (const word of ["7", "acme", "acme,42,1", `${2n ** 53n + 1n}`]) {
    expect(() => find(word)).toThrow(expect.objectContaining({ exitCode: 1 }));
  }
  expect(() => find("b", "1")).toThrow(`'["b",1]' or '["b","1"]'`);
});

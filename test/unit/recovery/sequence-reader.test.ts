/** Lists as database clients and spreadsheets write them. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { U64_MAX } from "../../../src/lib/base/encoding/u64.ts";
import type { ListedValues } from "../../../src/recovery/lists/lines.ts";
import {
  readKeyLines,
  readSequenceLines,
  type SequenceFile,
} from "../../../src/recovery/lists/reader.ts";
import { property } from "../../support/property.ts";

const read = (file: string | Uint8Array): SequenceFile =>
  readSequenceLines("FILE", typeof file === "string" ? Buffer.from(file) : file, "next");
const pairsOf = (file: string | Uint8Array): readonly (readonly [string, bigint])[] =>
  read(file).sequences.map(({ key, next }) => [key, next]);
const lines = (...all: readonly string[]): string => `${all.join("\n")}\n`;
const quoted = (cell: string): string => `"${cell.replaceAll('"', '""')}"`;

/** Keys that look like other parts of a list, but have no padding or stray quotation mark. */
const anyKey = fc
  .oneof(
    fc.string({ unit: fc.constantFrom(...'ab7 ,;|"+-=(ü\\'), minLength: 1, maxLength: 8 }),
    fc.constantFrom("key", "next", "sep=", "sep=;", "(1 row)", "2 rows in set", "+--+"),
    fc.constantFrom("incomplete list: x", "-[ RECORD 1 ]-", "|a|", "a;1,042", "2026", "042"),
  )
  .filter((key) => !/^\s|^=?"|[\s"]$/.test(key));
/** The manual states that a list needs a header if every first value could be a year. */
const anyValue = fc.oneof(fc.bigInt(0n, 2_009n), fc.bigInt(0n, U64_MAX / 2n));
const anyRows = fc.uniqueArray(
  fc.record({ key: anyKey, first: anyValue, granted: anyValue, isQuoted: fc.boolean() }),
  { selector: ({ key }) => key, minLength: 1, maxLength: 5 },
);
const lineEnd = fc.constantFrom("\n", "\r\n", "\r");

property(
  "a list with tabs and nothing but sequences has one meaning, whatever its keys resemble",
  fc.property(
    anyRows,
    fc.constantFrom([], ["first"], ["first", ""], ["first", " ", ""]),
    fc.constantFrom("", " ", "\u00a0"),
    lineEnd,
    fc.constantFrom("", " ", "\t\t"),
    (rows, [hasFirst, ...emptyColumns], padding, end, blank) => {
      const text = rows.map(({ key, first, granted, isQuoted }) => {
        const values = hasFirst === undefined ? [first + granted] : [first, first + granted];
        const cells = [
          key.replaceAll("\\", "\\\\"),
          ...values.map((value) => `${padding}${value}`),
          ...emptyColumns,
        ];
        return `${blank}${end}${(isQuoted ? cells.map(quoted) : cells).join("\t")}${end}`;
      });
      expect(pairsOf(text.join(""))).toEqual(
        rows.map(({ key, first, granted }) => [key, first + granted]),
      );
    },
  ),
  { runs: 1_000 },
);

property(
  "CSV with a header is read as it was written, with any separator",
  fc.property(
    anyRows,
    fc.constantFrom(",", ";", "|"),
    fc.record({ hasTitle: fc.boolean(), hasEmptyColumn: fc.boolean(), end: lineEnd }),
    (rows, separator, { hasTitle, hasEmptyColumn, end }) => {
      const table = [
        ...(hasTitle ? [["Invoices 2026", ""], []] : []),
        ["key", "next"],
        ...rows.map(({ key, granted, isQuoted }) => [
          isQuoted || key.includes(separator) || /["[:]/.test(key) ? quoted(key) : key,
          `${granted}`,
        ]),
      ];
      const text = table.map((cells) =>
        [...cells, ...(hasEmptyColumn ? [""] : [])].join(separator),
      );
      expect(pairsOf(text.join(end))).toEqual(rows.map(({ key, granted }) => [key, granted]));
    },
  ),
  { runs: 1_000 },
);

describe("the same two sequences are read from", () => {
  const box = "+-----------+------+";
  const boxed = ["| acme/2026 | 1042 |", "| b, c      |    7 |", box];
  test.each<readonly [string, string | Uint8Array]>([
    [
      "psql",
      lines(
        "   name    | next ",
        "-----------+------",
        " acme/2026 | 1042",
        " b, c      |    7",
        "(2 rows)",
        "",
      ),
    ],
    [
      "psql in German",
      lines("name | next", "-----+-----", "acme/2026 | 1042", "b, c | 7", "(2 Zeilen)"),
    ],
    ["psql -t", lines(" acme/2026 | 1042", " b, c      |    7", "")],
    ["psql -A", lines("name|?column?", "acme/2026|1042", "b, c|7", "(2 rows)")],
    ["psql -At", lines("acme/2026|1042", "b, c|7")],
    ["psql --csv", lines("name,next", "acme/2026,1042", '"b, c",7')],
    ["psql with border 2", lines(box, "|   name    | next |", box, ...boxed, "(2 rows)", "")],
    [
      "psql in Unicode",
      lines(
        "┌──┬──┐",
        "│ name │ next │",
        "├──┼──┤",
        "│ acme/2026 │ 1042 │",
        "│ b, c │ 7 │",
        "└──┴──┘",
      ),
    ],
    ["mysql", lines(box, "| name      | next |", box, ...boxed, "2 rows in set (0.00 sec)")],
    ["mysql -t -N", lines(box, ...boxed)],
    ["mysql --batch", lines("name\tnext", "acme/2026\t1042", "b, c\t7")],
    ["Excel with semicolons", "\ufeffSchlüssel;Next\r\nacme/2026;1042\r\nb, c;7\r\n;\r\n"],
    ["Excel with a sep= line", "sep=;\r\nacme/2026;1042\r\nb, c;7\r\n"],
    [
      "Excel's Unicode text",
      Buffer.from('\ufeffacme/2026\t1042\t\r\n"b, c"\t7\t\r\n\t\t\r\n', "utf16le"),
    ],
    [
      "a sheet with titles",
      lines(
        "Numbers, all tenants;;",
        "As of 2026-12-24;;",
        ";;",
        "key;next;",
        "acme/2026;1042;",
        "b, c;7;",
      ),
    ],
    ["quoted text and bare numbers", lines('"acme/2026"\t1042', '"b, c"\t7')],
    ["spaces around the cells", lines("acme/2026  , 1042", ' "b, c" , 7 ')],
    ["three columns", lines("acme/2026;0;1042", "b, c;7;7")],
    ["three columns with a header", 'key,first,next\nacme/2026,1,1042\n"b, c",1,007'],
  ])("%s", (_, file) => {
    expect(pairsOf(file)).toEqual([
      ["acme/2026", 1_042n],
      ["b, c", 7n],
    ]);
  });
});

test.each<readonly [string, string, string, bigint]>([
  ["a header sets the separator", "key,next\nacme|2026,42\n", "acme|2026", 42n],
  ["a sep= line sets the separator", "sep=,\nacme;2026,42\n", "acme;2026", 42n],
  ["a header decides that a year is a first value", "key,first,next\na,2026,4711\n", "a", 4_711n],
  ["a backslash in CSV is part of the key", "CORP\\sales,5\n", "CORP\\sales", 5n],
  [
    "quotation marks in a drawn table are part of the key",
    'k | next\n--+--\na "b" | 5\n',
    'a "b"',
    5n,
  ],
  ["a key can have a joiner", "key,next\nنامه\u200cها,5\n", "نامه\u200cها", 5n],
])("%s", (_, file, key, next) => {
  expect(pairsOf(file)).toEqual([[key, next]]);
});

test.each([
  ["a,1\n", []],
  ["key,next\na,1\n", []],
  ["invoices,pending\na,1\n", [expect.stringContaining('line 1 ("invoices,pending")')]],
  ["Report\n\nkey;next\na;1\n", [expect.stringContaining('line 1 ("Report")')]],
])("every skipped line of %j that could be data is reported", (file, notes) => {
  expect(read(file).notes).toEqual(notes);
});

describe("whether values are last or next", () => {
  const nextOf = (file: string, values?: ListedValues): bigint | undefined =>
    readSequenceLines("FILE", Buffer.from(file), values).sequences[0]?.next;

  test.each([
    ...["max", "current", "seq", "counter", "value", "Invoice No", "Letzte Nummer", "?column?"]
      .concat("first used", "next to last", "ballast")
      .map((name) => `key,${name}\na,412\n`),
    "a,412\n",
    "a\t412\n",
    "a|1|412\n",
    '"a"\t1\t412\n',
    "a\t1\t412\t\r\n",
    "a\t0001\t0412\n",
    "a\t1\t412\n(1 row)\n",
    "key\tmin\tmax\na\t1\t412\n",
  ])("must be given for %j", (file) => {
    expect(() => nextOf(file)).toThrow(/line 1: .*--values last.*--values next/);
    expect([nextOf(file, "last"), nextOf(file, "next")]).toEqual([413n, 412n]);
  });

  test.each([
    ...["next", "NEXT_VAL", "nextval", "Next invoice no.", "first", "Start value"].map(
      (name) => [name, "next", "last", 412n] as const,
    ),
    ...["last", "last_value", "invoiceLastNo"].map((name) => [name, "last", "next", 413n] as const),
  ])(
    "is stated by the header %s, which --values must not contradict",
    (name, same, other, next) => {
      const file = `key,${name}\na,412\n`;
      expect([nextOf(file), nextOf(file, same)]).toEqual([next, next]);
      expect(() => nextOf(file, other)).toThrow(`"${name}" contradicts --values ${other}`);
    },
  );

  test("does not follow from the format of seq list, which a query can write too", () => {
    expect(() => nextOf("a\t1\t412\n")).toThrow(/--values last.*--values next/);
    expect([nextOf("a\t1\t412\r\n", "next"), nextOf("a\t1\t412\n", "last")]).toEqual([412n, 413n]);
    expect(() => nextOf("a \t1\t412\n", "last")).toThrow("has padding");
    expect(() => nextOf('b\t1\t2\n"a"\t1\t412\n')).toThrow('wrote line 2, write \\"');
  });
});

test.each([
  "a ",
  " a",
  "a\u00a0",
  "a /b",
  "a\u200bb",
  "\ufeffa",
  "a\u00adb",
  "\u200ea",
  'a"',
  "Total",
])("the key %j is accepted only from seq list", (key) => {
  const refusal = /^FILE line 2: .* write the list as `seq list` does/;
  expect(() => read(`key\tnext\n${key}\t5\n`)).toThrow(refusal);
  expect(() => read(`key,next\n${quoted(key)},5\n`)).toThrow(refusal);
  expect(() => readKeyLines("FILE", Buffer.from(`b\n${key}\n`))).toThrow(refusal);
  expect(pairsOf(`b\t0\t1\n${key}\t0\t5\n`)[1]).toEqual([key, 5n]);
});

describe("a list of keys", () => {
  const keysOf = (file: string): readonly string[] =>
    readKeyLines("FILE", Buffer.from(file)).map(({ key }) => key);
  const box = "+-----------+";

  test.each([
    ["an editor", "acme/2026\n\nb, c"],
    ["psql", lines("    key", "-----------", " acme/2026", " b, c", "(2 rows)", "")],
    ["psql without a footer", lines("    key", "-----------", " acme/2026", " b, c")],
    ["psql -A", lines("key", "acme/2026", "b, c", "(2 rows)")],
    ["mysql", lines(box, "| key       |", box, "| acme/2026 |", "| b, c      |", box)],
    ["mysql -t -N", lines(box, "| acme/2026 |", "| b, c      |", box)],
    ["a sheet", '\ufeffacme/2026\r\n"b, c"\r\n'],
    ["a sheet with an empty column", "acme/2026;\r\nb, c;\r\n;\r\n"],
    ["a sheet with an empty column, as text", 'acme/2026\t\r\n"b, c"\t\r\n'],
    ["an editor, with a dividing line", lines("acme/2026", "----", "b, c")],
  ])("is read from %s", (_, file) => {
    expect(keysOf(file)).toEqual(["acme/2026", "b, c"]);
  });

  test("keeps a first row that could be a header or a key", () => {
    expect(keysOf("key\na\n")).toEqual(["key", "a"]);
    expect(keysOf(lines(box, "| key |", box))).toEqual(["key"]);
  });

  test.each([
    ["a\t5\n", /line 1: the line has 2 columns separated by tabs: list only the keys/],
    ["a\nb\na\n", /line 3: the key "a" already appears on line 1/],
    ["key\na\n(2 rows)\n", /line 3: the footer reports 2 rows/],
    ["key\n(0 rows)\n", /FILE has no keys/],
  ])("is refused if it is %j", (file, message) => {
    expect(() => keysOf(file)).toThrow(message);
  });
});

test("--values last refuses a value that has no successor", () => {
  expect(() => readSequenceLines("FILE", Buffer.from(`a,${U64_MAX}`), "last")).toThrow("2^64-1");
});

describe("a list that could be misread is refused:", () => {
  test.each([
    ["invoices,1,042\n", /line 1: "1,042" may be one number with a thousands separator/],
    ["a,7\ninvoices,1,042\n", /line 2: the line has 3 columns, but line 1 has 2/],
    ["key,next\ninvoices,1,042\n", /line 2: the line has 3 columns, but line 1 has 2/],
    ["invoices,1,042,000\n", /line 1: the line has 4 columns separated by commas/],
    ['invoices,"1,042"\n', /line 1: "1,042" is not a whole number/],
    ["invoices;1,042\n", /line 1: the comma in "invoices;1,042" may separate columns or be part/],
    ["invoices | 1.042,00\n", /line 1: the comma in .* may separate columns/],
    ["invoices\t1,042\n", /line 1: "1,042" is not a whole number/],
    ["key;next\ninvoices;1,042\n", /line 2: "1,042" is not a whole number/],
    ["invoices;1.042\na;7\n", /line 1: "1.042" is not a whole number/],
    ["invoices;1 042\na;7\n", /line 1: "1 042" is not a whole number/],
    ["invoices,INV-0042\na,7\n", /line 1: "INV-0042" is not a whole number/],
    ["invoices,４２\na,7\n", /line 1: "４２" is not a whole number/],
    ["invoices,\na,7\n", /line 1: "invoices," has no numeric value/],
    ["key,next\ninvoices,\na,7\n", /line 2: a value is missing/],
    ["key,next\ninvoices\na,7\n", /line 2: the line has 1 column, but line 1 has 2/],
    ["key,value\ninvoices,open\na,7\n", /line 1: "key,value" has no numeric value/],
    ["key,next\ninvoices,open\n\na,7\n", /line 1: "key,next" has no numeric value/],
    ["key,next\n\ninvoices,open\na,7\n", /line 1: "key,next" has no numeric value/],
    ["key,first,next\ninvoices,0,\n", /line 2: a value is missing/],
    ["invoices\norders,7\n", /line 1: "invoices" has no commas between a key and a value/],
    ["invoices/2026,pending\na,7\n", /line 1: "pending" is not a whole number/],
    ["key\tnext\nCORP\\tom\t7\n", /line 2: the key "CORP\\tom" has padding, an invisible/],
    ["acme\t2026\t4711\n", /line 1: 2026 may be a year that belongs to the key/],
    ["acme|2026|4711\nbeta|2026|3000\n", /line 1: 2026 may be a year that belongs to the key/],
    [
      "tenant,series,next\nacme,3,4711\n",
      /line 1: the columns are "tenant", "series", "next", not/,
    ],
    ["key,next,first\na,5,5\n", /line 1: the columns are "key", "next", "first", not/],
    ["next,tenant\n42,7\n", /line 1: .* the key must come first, and the next value last/],
    ["42,invoices\n7,orders\n", /line 1: "invoices" is not .* The key must come first/],
    [
      "name\tMAX(number)+1\na\t7\n",
      /line 1: "MAX\(number\)\+1" is not .* name its last column "next"/,
    ],
    ["invoices 42\na\t7\n", /line 1: "invoices 42" has no tabs between a key and a value/],
    ["invoices 42\n", /line 1: "invoices 42" has no tabs, commas, semicolons or bars/],
    ["invoices;42\nkey,next\na,7\n", /line 1: "invoices;42" has no commas between a key and a/],
    ["a,1\nb,2\nc;3\n", /line 3: the line has 1 column, but line 1 has 2/],
    ["key,next\na,1\nkey,next\nb,2\n", /line 3: "next" is not a whole number/],
    ["|42\n", /line 1: the key is empty/],
    ['a,1\n\n"b,2\nc",3\n', /line 3: a quoted cell is not closed before a separator/],
    ['a,1\n"b,2\nc,3\n', /line 2: a quoted cell is not closed before a separator/],
    [
      "key|next\na|1\n(2 rows)\n",
      /line 3: the footer reports 2 rows, but 1 was read as a sequence/,
    ],
    ["+---+---+\n| a | 1 |\n| b | 2", /line 3: the table has no bottom border/],
    ["-[ RECORD 1 ]--\nname | a\nnext | 42\n", /line 1: this is the expanded output of psql/],
  ])("%j", (file, message) => {
    expect(() => read(file)).toThrow(message);
  });

  test.each(["NULL", "null", "\\N", "(null)", "n/a", "#N/A", "#VALUE!", "NaN", "None", "-", "?"])(
    "the first row has the value %s",
    (value) => {
      expect(() => read(`invoices,${value}\norders,7\n`)).toThrow(
        `FILE line 1: ${JSON.stringify(value)} is not a whole number`,
      );
    },
  );
});

test("a line that is longer than any row of a list is refused", () => {
  expect(() => read(`a,1${",".repeat(20_000)}\n`)).toThrow(
    "20003 characters, but the limit is 20000",
  );
});

test("a long list keeps all its rows and their line numbers", () => {
  const rows = Array.from({ length: 2_500 }, (_, at) => `"key-${at}",${at}`);
  const { sequences } = read(lines("Title", "", "key,next", ...rows));
  expect(sequences).toEqual(
    rows.map((_, at) => ({ line: at + 4, key: `key-${at}`, next: BigInt(at) })),
  );
});

test.each([
  ["begins in column B", ",,\n,Series,Next number\n,invoices,4712\n"],
  ["has a year in its header", "Series,Last number in 2026\ninvoices,4711\n"],
])("a sheet that %s is read", (_, file) => {
  const { sequences } = readSequenceLines("FILE", Buffer.from(file));
  expect(sequences).toMatchObject([{ key: "invoices", next: 4_712n }]);
});

test.each([
  ["a key in single quotes", Buffer.from("'name','next'\n'invoices',4712\n"), "'invoices'"],
  ["a workbook", Buffer.from("504b0304140008080800c1a9e7", "hex"), "CSV"],
  ["an empty key", Buffer.from(",1,4712\n,1,93\n"), "line 1"],
])("%s is refused", (_, file, named) => {
  expect(() => read(file)).toThrow(named);
});

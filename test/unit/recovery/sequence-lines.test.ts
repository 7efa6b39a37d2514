import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { U64_MAX } from "../../../src/lib/base/encoding/u64.ts";
import {
  claimLine,
  incompleteLine,
  type ListedValues,
  sequenceLine,
} from "../../../src/recovery/lists/lines.ts";
import { readKeyLines, readSequenceLines } from "../../../src/recovery/lists/reader.ts";
import { UNREADABLE } from "../../support/encodings.ts";
import { property } from "../../support/property.ts";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Keys and next values of a file. */
function read(
  file: string | Uint8Array,
  values?: ListedValues,
): readonly (readonly [string, bigint])[] {
  const bytes = typeof file === "string" ? utf8(file) : file;
  const { sequences } = readSequenceLines("FILE", bytes, values);
  return sequences.map(({ key, next }) => [key, next]);
}

function refusal(file: string | Uint8Array): string {
  try {
    read(file, "next");
  } catch (error) {
    expect(error).toMatchObject({ exitCode: 2 });
    return error instanceof Error ? error.message : "";
  }
  throw new Error("the file was read");
}

const ORDERS = [
  ["orders", 4_712n],
  ["invoices/2026", 7n],
] as const;

const character = fc.oneof(
  fc.constantFrom(...'\t\n\r\\ "-,;nrtu\0\ufeff\u001b\u0085\u2028\u202e', "\\u001b"),
  fc.string({ unit: "grapheme", minLength: 1, maxLength: 1 }),
);

property(
  "the output of seq list can be read back, whatever the keys are",
  fc.property(
    fc.uniqueArray(
      fc.tuple(
        fc.string({ unit: character, minLength: 1, maxLength: 20 }),
        fc.bigInt(0n, U64_MAX / 2n),
        fc.bigInt(0n, U64_MAX / 2n),
      ),
      { selector: ([key]) => key, minLength: 1 },
    ),
    (sequences) => {
      // The manual states that a list needs a header if every first value could be a year.
      fc.pre(sequences.some(([, first]) => first < 2_010n || first > 2_099n));
      const lines = sequences.map(([key, first, granted], index) =>
        sequenceLine(key, first, first + granted, index === 0),
      );
      const expected = sequences.map(([key, first, granted]) => [key, first + granted]);
      expect(read(`${lines.join("\n")}\n`, "next")).toEqual(expected);
      const keys = readKeyLines("FILE", utf8(`${lines.join("\n")}\n`));
      expect(keys.map(({ key }) => key)).toEqual(sequences.map(([key]) => key));
    },
  ),
);

test("control codes are escaped, and are also read as 0.11.0 listed them", () => {
  expect(sequenceLine("a\u001b\u009b\\u001b", 0n, 7n)).toBe("a\\u001b\\u009b\\\\u001b\t0\t7");
  expect(read("a\u001b\0\\\\u001b\t0\t7\n", "next")).toEqual([["a\u001b\0\\u001b", 7n]]);
  expect(refusal("a\\u0041\t0\t7\n")).toContain("is not a valid escape");
});

test("a key without special characters is written as it is", () => {
  expect(sequenceLine("-münchen 1", 0n, 7n)).toBe("-münchen 1\t0\t7");
  expect(sequenceLine("a\tb\\n\r\n", 1n, 2n)).toBe("a\\tb\\\\n\\r\\n\t1\t2");
});

test("a quotation mark that begins a key is escaped, and one that begins a claim is not", () => {
  expect(sequenceLine('"a"', 0n, 7n)).toBe('\\"a"\t0\t7');
  expect(read('\\"a"\t0\t7\n', "next")).toEqual([['"a"', 7n]]);
  expect(claimLine('"a"', 0n, 7n, true)).toBe('"a"\t0\t7');
});

describe("common file variants are read:", () => {
  const text = "orders\t0\t4712\ninvoices/2026\t7\t7\n";
  const utf16 = Buffer.from(`\ufeff${text}`, "utf16le");
  test.each<readonly [string, string | Uint8Array]>([
    ["three columns", text],
    ["two columns", "orders\t4712\ninvoices/2026\t7\n"],
    ["a byte order mark", `\ufeff${text}`],
    ["UTF-16", utf16],
    ["UTF-16, high bytes first", Buffer.from(utf16).swap16()],
    ["Windows line ends", text.replaceAll("\n", "\r\n")],
    ["old Mac line ends", text.replaceAll("\n", "\r")],
    ["two columns, and no end of the last line", "orders\t4712\ninvoices/2026\t7"],
    ["blank lines, and rows of empty columns", `\n  \n${text}\t\t\n\n`],
    ["spaces around the numbers", "orders\t 4712  \ninvoices/2026\t7 \n"],
    ["an empty column at the end", "orders\t0\t4712\t\ninvoices/2026\t7\t7\t\n"],
    ["every value in quotation marks", '"orders"\t"0"\t"4712"\n"invoices/2026"\t"7"\t"7"\n'],
  ])("%s", (_, file) => {
    expect(read(file, "next")).toEqual(ORDERS);
  });

  test("a key that begins with a hyphen", () => {
    expect(read("--first\t18446744073709551615\n", "next")).toEqual([["--first", U64_MAX]]);
  });

  test("a list that the first release may have written is reported, with the remedy", () => {
    const { notes } = readSequenceLines(
      "FILE",
      utf8("a\\\\new\t0\t1\nCORP\\tom\t0\t500\n"),
      "next",
    );
    expect(notes).toEqual([expect.stringMatching(/on line 2. The first release .* double them$/)]);
  });

  test("a key that begins with a byte order mark, in the first line of a list", () => {
    const line = sequenceLine("\ufeffa", 0n, 5n, true);
    expect(read(`${line}\n`, "next")).toEqual([["\ufeffa", 5n]]);
  });
});

describe("a list that was cut off is refused:", () => {
  test.each(["b", "b\t", "b\t0", "b\t0\t", "b\t0\t12"])("its last line is %j", (last) => {
    expect(refusal(`a\t0\t5\n${last}`)).toMatch(/^FILE line 2: .* truncated/);
  });

  test("its only line has no line terminator", () => {
    expect(refusal("b\t0\t12")).toMatch(/^FILE line 1: .* truncated/);
  });

  test("seq list has marked it as incomplete", () => {
    const last = incompleteLine(new Error("no answer\nfrom a:1,\tb:1"));
    expect(last).toBe("incomplete list: no answer from a:1, b:1");
    expect(refusal(`a\t0\t5\n${last}\n`)).toBe(
      "FILE line 2: the list is incomplete (no answer from a:1, b:1): list the sequences again",
    );
  });
});

test.each<readonly [string, string | Uint8Array, RegExp]>([
  ["an empty file", "", /^FILE has no sequences$/],
  ["only blank lines", "\n \n", /^FILE has no sequences$/],
  [
    "a tab in a key",
    "a\tb\t0\t7\n",
    /^FILE line 1: the line has 4 columns separated by tabs, but must have 2/,
  ],
  ["a missing last column", "a\t1\t2\norders\t0\t\n", /^FILE line 2: a value is missing$/],
  [
    "a line of fewer columns",
    "a\t0\t5\n\nb\t7\n",
    /^FILE line 3: the line has 2 columns, but line 1 has 3: all lines must have the same number of columns$/,
  ],
  ["only a header", "key\tfirst\tnext\n", /^FILE has no sequences: no row has a key followed by a/],
  [
    "a number in scientific notation",
    "a\t4.7E+03\n",
    /^FILE line 1: "4\.7E\+03" is not a whole number/,
  ],
  [
    "a number beyond 64 bits",
    "a\t18446744073709551616\n",
    /"18446744073709551616" is not .* 2\^64-1/,
  ],
  ["a number below zero", "a\t-1\n", /^FILE line 1: "-1" is not a whole number/],
  ["exchanged columns", "a\t9\t5\n", /^FILE line 1: the next value 5 is below the first value 9$/],
  ["no key", "a\t1\n\t5\n", /^FILE line 2: the key is empty$/],
  [
    "a key that is too long",
    `${"ä".repeat(513)}\t5\n`,
    /^FILE line 1: the key is longer than 1024 b/,
  ],
  [
    "a key that comes twice",
    "a\t1\nb\t1\n\na\t1\n",
    /^FILE line 4: the key "a" already appears on line 1$/,
  ],
  [
    "an unknown escape",
    "a\t1\nC:\\new\\data\t1\n",
    /^FILE line 2: "\\d" in the key is not a valid escape \(\\t, \\n/,
  ],
  ["a backslash at the end", "a\\\t1\n", /^FILE line 1: "\\" in the key is not a valid escape/],
  [
    "UTF-16 without a byte order mark",
    Buffer.from("a\t1\n", "utf16le"),
    /^FILE line 1: the line contains NUL bytes: save the file as UTF-8$/,
  ],
])("%s is refused, with the line and the cause", (_, file, message) => {
  expect(refusal(file)).toMatch(message);
});

test.each(UNREADABLE)("a list in %s is refused with the remedy", (_, encode) => {
  expect(refusal(encode("a\t1\nmünchen\t1\n"))).toMatch(/^FILE .*: save .* as UTF-8$/);
});

test.each(UNREADABLE.slice(1))("a list in %s is refused even if it is ASCII", (_, encode) => {
  for (const text of ["a\t1", "a,1\r\n", "key;next\na;1\n"]) {
    expect(refusal(encode(text))).toMatch(/^FILE /);
  }
});

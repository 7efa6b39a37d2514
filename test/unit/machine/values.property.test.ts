/** The encoding of values: fixed samples, and a comparison with the msgpackr that releases used. */
import { deepStrictEqual } from "node:assert";
import { execFileSync } from "node:child_process";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { addExtension, Packr, unpack } from "msgpackr";
import { expect, onTestFinished, test, vi } from "vitest";
import { createCodec, whole } from "../../../src/lib/base/encoding/shape.ts";
import { decodeValue, encodeValue, VALUE_BYTES_MAX } from "../../../src/machine/encoding/values.ts";
import { property } from "../../support/property.ts";

const packer = new Packr({ useRecords: false, variableMapSize: true });
const encode = (value: unknown) => encodeValue("a value", value);
const WRONG_FORMAT = expect.objectContaining({ code: "TSO_WRONG_FORMAT" });
const ROW = { id: 1n, text: "é".repeat(80), lines: [{ at: new Date(1), cents: -1.5 }] };

function check(value: unknown, bytes = encode(value)): void {
  expect(bytes.toString("hex")).toBe(packAsReleased(value));
  deepStrictEqual(decodeValue(bytes), value);
}

/** Returns msgpackr's bytes in hexadecimal, but with the 96-bit form for every Date after 2106. */
function packAsReleased(value: unknown): string {
  const pack = (each: unknown) => packer.pack(each).toString("hex");
  const longForms = new Map<string, string>();
  for (const date of listDates(value)) {
    const seconds = Math.floor(date.getTime() / 1_000);
    if (seconds < 2 ** 32) continue;
    const nanos = (date.getUTCMilliseconds() * 1e6).toString(16).padStart(8, "0");
    longForms.set(pack(date), `c70cff${nanos}${seconds.toString(16).padStart(16, "0")}`);
  }
  if (longForms.size === 0) return pack(value);
  const packed = new RegExp([...longForms.keys()].join("|"), "g");
  return pack(value).replace(packed, (found) => longForms.get(found) ?? found);
}

function listDates(value: unknown): Date[] {
  if (value instanceof Date) return [value];
  const hasMembers = typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
  return hasMembers ? Object.values(value).flatMap(listDates) : [];
}

// Release 0.2.0 wrote these bytes. Never regenerate them: logs hold hashes of encoded values.
test.each([
  [null, "c0"],
  [undefined, "d40000"],
  [[true, false], "92c3c2"],
  [[0, 127, 128, 256, 65_536, 2 ** 32 - 1], "96007fcc80cd0100ce00010000ceffffffff"],
  [[-1, -33, -129, -32_769, -(2 ** 31)], "95ffd0dfd1ff7fd2ffff7fffd280000000"],
  [[2 ** 32, -(2 ** 31) - 1], "92cb41f0000000000000cbc1e0000000200000"],
  [[1.5, Number.NEGATIVE_INFINITY], "92cb3ff8000000000000cbfff0000000000000"],
  [[1n, -1n, 2n ** 63n], "93d30000000000000001d3ffffffffffffffffcf8000000000000000"],
  [["", "a", "é", "\ufeff", "😀"], "95a0a161a2c3a9a3efbbbfa4f09f9880"],
  [[new Date(0), new Date(1_001)], "92d6ff00000000d7ff003d090000000001"],
  [
    [new Date(-1), new Date(2 ** 32 * 1_000)],
    "92c70cff3b8b87c0ffffffffffffffffc70cff000000000000000100000000",
  ],
  [[new Uint8Array(), Uint8Array.of(1, 2)], "92c400c4020102"],
  [[[], {}, { b: 1, a: undefined, 7: null }], "93908083a137c0a16201a161d40000"],
  [{ toJSON: 1, constructor: 2 }, "82a6746f4a534f4e01ab636f6e7374727563746f7202"],
])("sample %# has its released bytes", (sample, hex) => {
  expect(encode(sample).toString("hex")).toBe(hex);
  deepStrictEqual(decodeValue(Buffer.from(hex, "hex")), sample);
});

// These are the boundaries of the range that msgpackr 2.1.4 and later encode differently.
test.each([
  [2 ** 32 * 1_000 - 1, "d7ffee2e1f00ffffffff"],
  [2 ** 32 * 1_000 + 1, "c70cff000f42400000000100000000"],
  [2 ** 34 * 1_000 - 1, "c70cff3b8b87c000000003ffffffff"],
  [2 ** 34 * 1_000, "c70cff000000000000000400000000"],
])("the Date at %i ms has its released bytes", (unixMs, hex) => {
  expect(encode(new Date(unixMs)).toString("hex")).toBe(hex);
  deepStrictEqual(decodeValue(Buffer.from(hex, "hex")), new Date(unixMs));
});

test("Dates after 2106 have msgpackr's bytes while its buffer grows", () => {
  check(Array.from({ length: 10_000 }, (_, at) => new Date(2 ** 32 * 1_000 + at)));
});

test.each([
  [15, "af", "c40f", "9f", "8f"],
  [16, "b0", "c410", "dc0010", "de0010"],
  [31, "bf", "c41f", "dc001f", "de001f"],
  [32, "d920", "c420", "dc0020", "de0020"],
  [255, "d9ff", "c4ff", "dc00ff", "de00ff"],
  [256, "da0100", "c50100", "dc0100", "de0100"],
  [65_536, "db00010000", "c600010000", "dd00010000", undefined],
])("values of length %i have their released headers", (length, string, bytes, list, object) => {
  const toHex = (each: unknown) => encode(each).toString("hex");
  expect(toHex("a".repeat(length))).toBe(string + "61".repeat(length));
  expect(toHex(new Uint8Array(length))).toBe(bytes + "00".repeat(length));
  expect(toHex(new Array(length).fill(1))).toBe(list + "01".repeat(length));
  // An object with 65,536 fields exceeds the size limit.
  if (object === undefined) return;
  const fields = Array.from({ length }, (_, at) => [`f${at}`, at]);
  expect(toHex(Object.fromEntries(fields))).toMatch(new RegExp(`^${object}a2663000`));
});

const text = fc.oneof(fc.string({ size: "medium" }), fc.string({ unit: "binary", size: "medium" }));
/**
 * app.md, "Values", rejects `__proto__`, as well as `NaN` and invalid dates. msgpackr misreads the
 * other names, so the round trip in tables.property.test.ts covers them.
 */
const name = fc
  .oneof(fc.string(), text)
  .filter((each) => !["__proto__", "constructor", "toJSON", "hasOwnProperty"].includes(each));
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 2 },
    fc.oneof(
      fc.constantFrom(null, undefined, true, false),
      fc.double({ noNaN: true }).map((each) => each + 0),
      fc.integer(),
      fc.bigInt(-(2n ** 63n), 2n ** 64n - 1n),
      fc.date({ noInvalidDate: true }),
      fc.integer({ min: 0, max: 2 ** 43 }).map((ms) => new Date(ms)),
      fc.uint8Array(),
      text,
    ),
    fc.array(tie("value")),
    fc.dictionary(name, tie("value"), { noNullPrototype: true }),
  ),
}));

property(
  "values have msgpackr's bytes, which later calls leave intact",
  fc.property(fc.array(value), (values) => {
    for (const [at, bytes] of values.map(encode).entries()) check(values[at], bytes);
  }),
  { runs: 300 },
);

test("numbers and Dates have msgpackr's bytes at every boundary", () => {
  for (let bits = 0; bits <= 64; bits++) {
    for (const sign of [1, -1]) {
      for (const step of [-1, 0, 1]) {
        const near = sign * 2 ** bits;
        check([near + step, near + step / 2, sign * Infinity]);
        const big = BigInt(near) + BigInt(step);
        if (big >= -(2n ** 63n) && big < 2n ** 64n) check(big);
        if (bits < 43) check([new Date(near + step), new Date(1_000 * near + step)]);
      }
    }
  }
  for (let ms = 0; ms <= 1_000; ms++) check([new Date(8.64e15 - ms), new Date(ms - 8.64e15)]);
  check(0, encode(-0));
});

test.each([0, 16, 32, 41, 64, 256, 65_536])("lengths near %i have msgpackr's bytes", (near) => {
  for (let length = Math.max(0, near - 1); length <= near + 1; length++) {
    check([new Uint8Array(length).fill(7), new Array(length).fill(1)]);
    if (near <= 256) check(Object.fromEntries(Array.from({ length }, (_, at) => [`f${at}`, at])));
    for (const unit of ["a", "\0", "é", "\ufeff", "\ufffd", "😀"]) {
      const width = Buffer.byteLength(unit);
      const filled = unit.repeat(length / width) + "a".repeat(length % width);
      check({ [filled]: filled });
      check(unit.repeat(length / unit.length));
    }
  }
});

test("the limits of size and depth are exact", () => {
  check("a".repeat(VALUE_BYTES_MAX - 5));
  const long = "a".repeat(VALUE_BYTES_MAX - 4);
  expect(() => encode(long)).toThrow("has 262145 bytes");
  expect(() => decodeValue(packer.pack(long))).toThrow(WRONG_FORMAT);
  expect(() => encode(new Array(2 ** 32 - 1))).toThrow("at least 262145 bytes");
  expect(() => encode(new Array(100_000).fill({ [long]: 1 }))).toThrow("at least");
  for (let nested of [[undefined], {}, new Date(0), new Uint8Array(1)] as unknown[]) {
    for (let depth = 1; depth < 64; depth++) nested = [nested];
    check(nested);
    expect(() => encode([nested])).toThrow("64 levels");
    expect(() => decodeValue(packer.pack([nested]))).toThrow(WRONG_FORMAT);
  }
});

test.each([
  ["no value", "", "00"],
  ["a trailing byte", "0000", "00"],
  ["an unused type", "c1", "c0"],
  ["a 32-bit float", "ca00000000", "cb0000000000000000"],
  ["NaN", "cb7ff8000000000000", "cb7ff0000000000000"],
  ["invalid UTF-8", "a1ff", "a17f"],
  ["a surrogate", "a3eda080", "a3ed9fbf"],
  ["a number as a field name", "810101", "81a13101"],
  ["a truncated list", "ddffffffff", "dd00000000"],
  ["a truncated object", "dfffffffff", "df00000000"],
  ["a truncated string", "dbffffffff", "db00000000"],
  ["a truncated byte array", "c6ffffffff", "c600000000"],
  ["the field __proto__", "81a95f5f70726f746f5f5f80", "81a95f5f70726f746f5f6180"],
  ["undefined with a payload", "d40001", "d40000"],
  ["a date of one byte", "d4ffff", "d6ff000000ff"],
  ["an unknown extension", "d60100000000", "d6ff00000000"],
  ["a fraction of a millisecond", "d7ff0000000400000000", "d7ff003d090000000000"],
  ["a whole second in nanoseconds", "d7ffee6b280000000000", "d7ffee2e1f0000000000"],
  ["a date of five bytes", "c705ff0000000000000000", "c708ff0000000000000000"],
  ["a date out of range", "c70cff000000007fffffffffffffff", "c70cff00000000000007dba8218000"],
])("bytes with %s are malformed", (_, hex, control) => {
  expect(() => decodeValue(Buffer.from(control, "hex"))).not.toThrow();
  expect(() => decodeValue(Buffer.from(hex, "hex"))).toThrow(WRONG_FORMAT);
});

property(
  "damaged bytes are malformed, or hold a supported value",
  fc.property(value, fc.nat(), fc.nat(255), (each, at, byte) => {
    const bytes = new Uint8Array(encode(each));
    expect(() => decodeValue(bytes.subarray(0, at % bytes.length))).toThrow(WRONG_FORMAT);
    bytes[at % bytes.length] = byte;
    try {
      encode(decodeValue(bytes));
    } catch (error) {
      expect(error).toEqual(WRONG_FORMAT);
    }
  }),
  { runs: 1_000 },
);

test("values and bytes may come from another realm", () => {
  const local = { list: [new Date(5), Uint8Array.of(1)] };
  const bytes = encode(runInNewContext("({ list: [new Date(5), Uint8Array.of(1)] })"));
  check(local, bytes);
  deepStrictEqual(decodeValue(runInNewContext("new Uint8Array(bytes)", { bytes })), local);
});

test("a getter may encode values, and resize the array that contains it", () => {
  const list: unknown[] = [
    {
      get row() {
        list.length = 20;
        return decodeValue(encode(ROW));
      },
    },
  ];
  check(["a", [{ row: ROW }, ...new Array(19)], "z"], encode(["a", list, "z"]));
});

test("a stack overflow is not reported as malformed bytes, and does not affect later calls", () => {
  const before = encode(ROW);
  check(ROW, before);
  const errors: unknown[] = [];
  const overflow = <T>(run: () => T): T => {
    try {
      return overflow(run);
    } catch (error) {
      errors[errors.length] = error;
      return run();
    }
  };
  check(
    ROW,
    overflow(() => encode(ROW)),
  );
  deepStrictEqual(
    overflow(() => decodeValue(before)),
    ROW,
  );
  expect(errors.filter((error) => !(error instanceof RangeError))).toEqual([]);
});

test("a stack overflow while msgpackr enlarges its buffer does not affect later calls", () => {
  const copy = vi.spyOn(Buffer.prototype, "copy").mockImplementationOnce(() => {
    throw new RangeError("Maximum call stack size exceeded");
  });
  onTestFinished(() => copy.mockRestore());
  expect(() => {
    for (let count = 0; count < 1_000; count++) encode("a".repeat(200_000));
  }).toThrow(RangeError);
  check(ROW);
});

test("a Date is stored as a Date while the global class is replaced", () => {
  const date = new Date(0);
  vi.stubGlobal("Date", runInNewContext("Date"));
  onTestFinished(() => void vi.unstubAllGlobals());
  expect(encode(date).toString("hex")).toBe("d6ff00000000");
});

test("a call that vm terminates does not affect other calls", () => {
  const before = encode(ROW);
  const endless = "encode([1, { get field() { for (;;); } }])";
  expect(() => runInNewContext(endless, { encode }, { timeout: 20 })).toThrow("timed out");
  check(ROW);
  check(ROW, before);
  for (let count = 0; count < 30; count++) {
    const loop = () => runInNewContext("for (;;) encode(ROW)", { encode, ROW }, { timeout: 1 });
    expect(loop).toThrow("timed out");
    check(ROW);
    check(ROW, before);
  }
  expect(() => encode({ a: Number.NaN })).toThrow("a value at a is NaN");
});

test("a decoded string does not retain the other strings of its value", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const bytes = encode([...new Array(20).fill("x".repeat(100)), "k".repeat(36)]);
  collect();
  const before = process.memoryUsage().heapUsed;
  const keys = Array.from({ length: 5_000 }, () => (decodeValue(bytes) as string[])[20]);
  collect();
  expect((process.memoryUsage().heapUsed - before) / keys.length).toBeLessThan(400);
});

test("msgpackr's global extensions affect neither values nor shapes", () => {
  addExtension({ Class: class {}, type: 42, pack: () => Buffer.of(0), unpack: () => 7 });
  const bytes = Uint8Array.of(0x92, 1, 0xd4, 42, 0);
  expect(unpack(bytes)).toEqual([1, 7]);
  expect(() => createCodec("a count", 1, whole()).decode(bytes)).toThrow(WRONG_FORMAT);
  expect(() => decodeValue(bytes)).toThrow(WRONG_FORMAT);
});

test("an extension that a program registers for Date does not change stored Dates", () => {
  // In a separate process, because msgpackr cannot remove an extension.
  const values = new URL("../../../src/machine/encoding/values.ts", import.meta.url).href;
  const program = `
    import { addExtension, pack } from "msgpackr";
    import { encodeValue } from "${values}";
    addExtension({ Class: Date, type: 43, pack: () => Buffer.of(0), unpack: () => 7 });
    console.log(pack(new Date(0)).toString("hex"), encodeValue("", new Date(0)).toString("hex"));`;
  const args = ["--import", "tsx", "--input-type=module", "--eval", program];
  expect(execFileSync(process.execPath, args, { encoding: "utf8" })).toBe("d42b00 d6ff00000000\n");
});

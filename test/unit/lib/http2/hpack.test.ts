import { describe, expect, test } from "vitest";
import {
  type HeaderList,
  HpackDecoder,
  HpackError,
} from "../../../../src/lib/http2/hpack/decoder.ts";
import { encodeFields, TABLE_SIZE_ZERO } from "../../../../src/lib/http2/hpack/encoder.ts";
import type { Field } from "../../../../src/lib/http2/hpack/field.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";
import { integerOctets, textOctets } from "../../../support/wire/plain-hpack.ts";

/** The decoder of one connection, which takes blocks as hex. */
function connection({ listMax = 8192 } = {}) {
  let interpreted = 0;
  const interpret = (list: HeaderList): HeaderList => {
    interpreted += 1;
    return list;
  };
  const decoder = new HpackDecoder({ listMax, interpret });
  const list = (hex: string): HeaderList => decoder.decode(fromHex(hex), 0, hex.length / 2);
  return {
    list,
    fields: (hex: string) => list(hex).fields,
    tableSize: () => decoder.tableSize,
    interpreted: () => interpreted,
  };
}

const hexOf = (text: string, isHuffman = false): string =>
  toHex(Uint8Array.from(textOctets(text, isHuffman)));
/** A literal that goes into the table, 32 octets more than its text. */
const indexed = (name: string, value: string): string => `40${hexOf(name)}${hexOf(value)}`;

describe("the examples of RFC 7541, appendix C", () => {
  test.each<[example: string, block: string, field: Field, tableSize: number]>([
    [
      "C.2.1",
      "400a637573746f6d2d6b65790d637573746f6d2d686561646572",
      ["custom-key", "custom-header"],
      55,
    ],
    ["C.2.2", "040c2f73616d706c652f70617468", [":path", "/sample/path"], 0],
    ["C.2.3", "100870617373776f726406736563726574", ["password", "secret"], 0],
    ["C.2.4", "82", [":method", "GET"], 0],
  ])("%s", (_, block, field, tableSize) => {
    const { fields, tableSize: size } = connection();
    expect(fields(block)).toEqual([field]);
    expect(size()).toBe(tableSize);
  });

  const REQUESTS: readonly (readonly [fields: readonly Field[], tableSize: number])[] = [
    [
      [
        [":method", "GET"],
        [":scheme", "http"],
        [":path", "/"],
        [":authority", "www.example.com"],
      ],
      57,
    ],
    [
      [
        [":method", "GET"],
        [":scheme", "http"],
        [":path", "/"],
        [":authority", "www.example.com"],
        ["cache-control", "no-cache"],
      ],
      110,
    ],
    [
      [
        [":method", "GET"],
        [":scheme", "https"],
        [":path", "/index.html"],
        [":authority", "www.example.com"],
        ["custom-key", "custom-value"],
      ],
      164,
    ],
  ];
  const response = (status: string, second: string): Field[] => [
    [":status", status],
    ["cache-control", "private"],
    ["date", `Mon, 21 Oct 2013 20:13:${second} GMT`],
    ["location", "https://www.example.com"],
  ];
  const COOKIE = "foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1";
  const RESPONSES: typeof REQUESTS = [
    [response("302", "21"), 222],
    [response("307", "21"), 222],
    [[...response("200", "22"), ["content-encoding", "gzip"], ["set-cookie", COOKIE]], 215],
  ];
  /** The responses are for a table of 256 octets. */
  const RESIZE = "3fe101";

  test.each<[example: string, expected: typeof REQUESTS, blocks: readonly string[]]>([
    [
      "C.3: requests",
      REQUESTS,
      [
        "828684410f7777772e6578616d706c652e636f6d",
        "828684be58086e6f2d6361636865",
        "828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565",
      ],
    ],
    [
      "C.4: requests with Huffman coding",
      REQUESTS,
      [
        "828684418cf1e3c2e5f23a6ba0ab90f4ff",
        "828684be5886a8eb10649cbf",
        "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
      ],
    ],
    [
      "C.5: responses that drop entries",
      RESPONSES,
      [
        `${RESIZE}4803333032580770726976617465611d4d6f6e2c203231204f637420323031332032303a31333a323120474d546e1768747470733a2f2f7777772e6578616d706c652e636f6d`,
        "4803333037c1c0bf",
        "88c1611d4d6f6e2c203231204f637420323031332032303a31333a323220474d54c05a04677a69707738666f6f3d4153444a4b48514b425a584f5157454f50495541585157454f49553b206d61782d6167653d333630303b2076657273696f6e3d31",
      ],
    ],
    [
      "C.6: responses that drop entries, with Huffman coding",
      RESPONSES,
      [
        `${RESIZE}488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f0b97c8e9ae82ae43d3`,
        "4883640effc1c0bf",
        "88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab77ad94e7821dd7f2e6c7b335dfdfcd5b3960d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007",
      ],
    ],
  ])("%s", (_, expected, blocks) => {
    const { fields, tableSize } = connection();
    expect(blocks.map((block) => [fields(block), tableSize()])).toEqual(expected);
  });
});

describe("a block is refused", () => {
  test.each<[why: string, block: string, message: RegExp]>([
    ["for index 0", "80", /entry 0/],
    ["for an index beyond both tables", "be", /entry 62/],
    ["for the name of an entry that is not there", "7f0000", /entry 63/],
    ["where it ends before a field's name", "40", /ends within/],
    ["where it ends before a field's value", "0001", /1 octets .* 0 left/],
    ["where it ends within an integer", "ff80", /ends within/],
    ["for an integer of more than 4 further octets", "ff8080808000", /more than 4/],
    ["for a string longer than the block", "00017805616263", /5 octets .* 3 left/],
    [
      "for a string of 256 MiB, before room is made for it",
      "007fffffff7f",
      /268435582 octets .* 0 left/,
    ],
    ["for a table larger than 4096 octets", "3fe21f", /4097 octets; the maximum is 4096/],
    ["for a table size after a field", "8220", /after a field/],
    ["for a third table size", "202020", /more than 2/],
    ["for 8 bits of padding", "00017882f8ff", /padding/],
    ["for padding that has a 0", "0001788118", /padding/],
    ["for the end of string within a string", "00017884ffffffff", /end-of-string/],
  ])("%s", (_, block, message) => {
    const { list } = connection();
    expect(() => list(block)).toThrow(HpackError);
    expect(() => connection().list(block)).toThrow(message);
  });
});

describe("the table", () => {
  test("is emptied by a field larger than itself, which is not an error", () => {
    const { fields, tableSize } = connection();
    fields(indexed("a", "b"));
    expect(tableSize()).toBe(34);
    const long = "x".repeat(4064);
    expect(fields(indexed("y", long))).toEqual([["y", long]]);
    expect(tableSize()).toBe(0);
    fields(indexed("", long));
    expect(tableSize()).toBe(4096);
  });

  test("supplies the name of a field that evicts that name's entry", () => {
    const { fields } = connection();
    fields(`3f01${indexed("name", "")}`); // 32 octets
    fields(`3f07${indexed("name", "a")}`); // 38 octets: room for one
    expect(fields(`7e${hexOf("b")}`)).toEqual([["name", "b"]]);
    expect(fields("be")).toEqual([["name", "b"]]);
  });

  test("may shrink and grow again at the start of a block", () => {
    const { fields, tableSize } = connection();
    fields(indexed("a", "b"));
    expect(fields("203fe11f82")).toEqual([[":method", "GET"]]);
    expect(tableSize()).toBe(0);
    fields(indexed("a", "b"));
    expect(tableSize()).toBe(34);
  });

  test("finds each of its entries, wherever others have been before", () => {
    const { fields } = connection();
    for (let i = 0; i < 300; i++) fields(indexed(`${i}`, ""));
    // 3 octets of name and 32: 117 of them fit.
    for (let age = 0; age < 117; age++) {
      expect(fields(toHex(Uint8Array.from(integerOctets(7, 0x80, 62 + age))))).toEqual([
        [`${299 - age}`, ""],
      ]);
    }
    expect(() => fields(toHex(Uint8Array.from(integerOctets(7, 0x80, 62 + 117))))).toThrow(
      /entry 179/,
    );
  });

  test("holds 128 empty fields and no more", () => {
    const { fields, tableSize } = connection();
    fields(indexed("", "").repeat(129));
    expect(tableSize()).toBe(4096);
    expect(fields("ff3e")).toEqual([["", ""]]);
    expect(() => fields("ff3f")).toThrow(/entry 190/);
  });
});

describe("a list that is too large", () => {
  test("stops growing past its size, and the table stays correct", () => {
    const { list, fields } = connection({ listMax: 100 });
    expect(list(`82${indexed("a", "b")}`)).toEqual({
      fields: [
        [":method", "GET"],
        ["a", "b"],
      ],
      isTooLarge: false,
    });
    expect(list(`82be${indexed("c", "d")}82`)).toEqual({
      fields: [
        [":method", "GET"],
        ["a", "b"],
      ],
      isTooLarge: true,
    });
    expect(fields("bebf")).toEqual([
      ["c", "d"],
      ["a", "b"],
    ]);
  });

  test("has more than 128 fields", () => {
    const { list } = connection({ listMax: 1e6 });
    expect(list("82".repeat(128))).toMatchObject({ isTooLarge: false, fields: { length: 128 } });
    expect(list("82".repeat(129))).toMatchObject({ isTooLarge: true, fields: { length: 128 } });
  });
});

describe("a block that repeats", () => {
  test("is decoded twice, and then cached", () => {
    const { list, interpreted } = connection();
    const block = `82${"0001780179"}`;
    const lists = Array.from({ length: 5 }, () => list(block));
    expect(interpreted()).toBe(2);
    expect(lists[4]).toBe(lists[2]);
    expect(lists[4]?.fields).toEqual([
      [":method", "GET"],
      ["x", "y"],
    ]);
  });

  test("is decoded afresh after the table has changed", () => {
    const { fields } = connection();
    fields(indexed("a", "b"));
    for (let i = 0; i < 4; i++) expect(fields("be")).toEqual([["a", "b"]]);
    fields(indexed("c", "d"));
    expect(fields("be")).toEqual([["c", "d"]]);
  });

  test("is refused after the table was emptied", () => {
    const { fields } = connection();
    fields(indexed("a", "b"));
    for (let i = 0; i < 4; i++) fields("be");
    fields("20");
    expect(() => fields("be")).toThrow(HpackError);
  });

  test("adds to the table each time", () => {
    const { fields, tableSize } = connection();
    for (let i = 1; i <= 5; i++) {
      fields(indexed("a", "b"));
      expect(tableSize()).toBe(34 * i);
    }
  });

  test("has values that are told apart from the same octets without Huffman coding", () => {
    const { fields } = connection();
    const octets = "f1e3c2e5f23a6ba0ab90f4ff";
    for (let i = 0; i < 4; i++) {
      expect(fields(`${indexed("a", "b")}048c${octets}`)[1]).toEqual([":path", "www.example.com"]);
      expect(fields(`${indexed("a", "b")}040c${octets}`)[1]).toEqual([
        ":path",
        String.fromCharCode(...fromHex(octets)),
      ]);
    }
  });
});

describe("the encoder", () => {
  test("uses the static table where it can, and literals elsewhere", () => {
    expect(
      toHex(
        encodeFields([
          [":status", "200"],
          ["content-type", "application/grpc"],
        ]),
      ),
    ).toBe("880f10106170706c69636174696f6e2f67727063");
    expect(toHex(encodeFields([["grpc-status", "0"]]))).toBe("000b677270632d7374617475730130");
    expect(
      toHex(
        encodeFields([
          [":path", "/index.html"],
          [":path", "/x"],
          ["accept-encoding", "gzip, deflate"],
        ]),
      ),
    ).toBe("8504022f7890");
  });

  test("writes lengths from 127 on in further octets", () => {
    for (const length of [126, 127, 128, 254, 255, 256, 16_510, 16_511]) {
      const field: Field = ["x", "y".repeat(length)];
      expect(connection({ listMax: 20_000 }).fields(toHex(encodeFields([field])))).toEqual([field]);
    }
    expect(toHex(encodeFields([["x", "y".repeat(1337)]])).slice(0, 12)).toBe("0001787fba09");
  });

  test("refuses text that is not made of octets", () => {
    // its low octet would end a line
    expect(() => encodeFields([["x", "\u010a"]])).toThrow(/octets/);
  });

  test("begins a connection with a table of size 0", () => {
    const { fields, tableSize } = connection();
    expect(TABLE_SIZE_ZERO).toBe(0x20);
    expect(fields(`20${toHex(encodeFields([[":status", "200"]]))}`)).toEqual([[":status", "200"]]);
    fields(indexed("a", "b"));
    expect(tableSize()).toBe(0);
  });
});

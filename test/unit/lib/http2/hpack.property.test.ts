import * as fc from "fast-check";
import { expect } from "vitest";
import { HpackDecoder } from "../../../../src/lib/http2/hpack/decoder.ts";
import { encodeFields } from "../../../../src/lib/http2/hpack/encoder.ts";
import type { Field } from "../../../../src/lib/http2/hpack/field.ts";
import { OctetCache } from "../../../../src/lib/http2/hpack/octet-cache.ts";
import { STATIC_TABLE } from "../../../../src/lib/http2/hpack/static-table.ts";
import { toHex } from "../../../support/decoding.ts";
import { property } from "../../../support/property.ts";
import { anyBlock, anyText, checkDecoding } from "../../../support/wire/plain-hpack.ts";

const anyFields: fc.Arbitrary<readonly Field[]> = fc.array(
  fc.oneof(
    fc.constantFrom(...STATIC_TABLE),
    fc.tuple(fc.constantFrom(...STATIC_TABLE.map(([name]) => name)), anyText),
    fc.tuple(anyText, anyText),
  ),
  { maxLength: 128 },
);

property(
  "fields are decoded as they were encoded, at any offset in a buffer",
  fc.property(anyFields, fc.nat(9), (fields, from) => {
    const decoder = new HpackDecoder({
      listMax: Number.POSITIVE_INFINITY,
      interpret: (list) => list,
    });
    const block = encodeFields(fields);
    const bytes = new Uint8Array(from + block.length + 3).fill(0xff);
    bytes.set(block, from);
    expect(decoder.decode(bytes, from, from + block.length)).toEqual({ fields, isTooLarge: false });
    expect(decoder.tableSize).toBe(0);
  }),
);

property(
  "blocks of every form, many of them repeated, are decoded as the RFC says",
  fc.property(
    fc.array(anyBlock, { minLength: 1, maxLength: 5 }),
    fc.array(fc.nat(4), { maxLength: 30 }),
    fc.constantFrom(100, 8192),
    (pool, order, listMax) => {
      checkDecoding(
        order.map((choice) => pool[choice % pool.length] ?? new Uint8Array()),
        listMax,
      );
    },
  ),
);

property(
  "any octets are decoded or refused as the RFC says",
  fc.property(fc.array(fc.uint8Array({ maxLength: 200 }), { maxLength: 5 }), (blocks) =>
    checkDecoding(blocks, 8192),
  ),
);

/** Similar keys, which often differ only in length or in one octet. */
const anyOctets = fc
  .array(fc.constantFrom(0, 0, 0, 1), { maxLength: 9 })
  .map((octets) => Uint8Array.from(octets));

property(
  "a cache finds the octets that were added twice, and never others",
  fc.property(fc.array(anyOctets, { maxLength: 300 }), (keys) => {
    const cache = new OctetCache<string>();
    for (const key of keys) {
      const found = cache.find(key, 0, key.length);
      if (found !== undefined) expect(found.value).toBe(toHex(key));
      for (let time = 0; time < 2; time++) cache.add(key, 0, key.length, toHex(key));
      expect(cache.find(key, 0, key.length)?.value).toBe(toHex(key));
    }
  }),
);

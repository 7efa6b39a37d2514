import * as fc from "fast-check";
import { expect } from "vitest";
import type { Codec } from "../../../src/lib/base/encoding/shape.ts";
import { fromHex, toHex } from "../decoding.ts";
import { checkPaxosDecoder } from "./paxos-values.ts";

/**
 * Returns the properties that every Paxos codec must have, by name. The test file defines them,
 * because `npm run properties` selects only files that import `property`.
 */
export function listCodecProperties<T>(
  what: string,
  codec: Codec<T>,
  any: fc.Arbitrary<T>,
): readonly (readonly [string, fc.Property<unknown>])[] {
  return [
    [
      `${what} is decoded as it was encoded, and equal values have equal bytes`,
      fc.property(any, any, (value, other) => {
        const encoded = toHex(codec.encode(value));
        codec.encode(other);
        expect(toHex(codec.encode(value))).toBe(encoded);
        for (const source of [codec.encode(value), fromHex(encoded), Buffer.from(encoded, "hex")]) {
          expect(codec.decode(source)).toEqual(value);
        }
        expect(checkPaxosDecoder(codec, fromHex(encoded))).toBe("decoded");
      }),
    ],

    [
      `${what} that is cut off, or has more bytes, is refused`,
      fc.property(any, fc.array(fc.nat(), { minLength: 1, maxLength: 10 }), (value, lengths) => {
        const encoded = codec.encode(value);
        for (const length of lengths) {
          expect(checkPaxosDecoder(codec, encoded.subarray(0, length % encoded.length))).toBe(
            "refused",
          );
        }
        expect(checkPaxosDecoder(codec, Uint8Array.of(...encoded, 0))).toBe("refused");
      }),
    ],

    [
      `${what} with damaged bytes is refused, or decoded as another valid one`,
      fc.property(
        any,
        fc.array(fc.nat(), { minLength: 1, maxLength: 3 }),
        fc.uint8Array({ maxLength: 60 }),
        (value, places, noise) => {
          const flipped = new Uint8Array(codec.encode(value));
          for (const place of places) {
            flipped.set(
              [(flipped[(place >> 3) % flipped.length] ?? 0) ^ (1 << (place & 7))],
              (place >> 3) % flipped.length,
            );
          }
          checkPaxosDecoder(codec, flipped);
          checkPaxosDecoder(codec, Uint8Array.of(0x92, 1, ...noise));
        },
      ),
    ],

    [
      `${what} of a later format is refused, and the error names the format`,
      fc.property(any, fc.integer({ min: 2, max: 0x7f }), (value, format) => {
        const later = new Uint8Array(codec.encode(value));
        later[1] = format;
        expect(() => codec.decode(later)).toThrow(
          new RegExp(`^TSO_WRONG_FORMAT: .* has format ${format}, and this release reads up to 1$`),
        );
      }),
    ],
  ];
}

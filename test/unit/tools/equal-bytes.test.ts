/** Every comparison of bytes in the tests relies on `test/support/equal-bytes.ts`. */
import { expect, test } from "vitest";

const bytes = Uint8Array.of(1, 2, 3);

test.each([
  ["another first byte", Uint8Array.of(0, 2, 3)],
  ["another last byte", Uint8Array.of(1, 2, 4)],
  ["a view of their start", bytes.subarray(0, 2)],
  ["a view of their end", bytes.subarray(1)],
  ["an additional zero", Uint8Array.of(1, 2, 3, 0)],
  ["a Buffer", Buffer.from(bytes)],
  ["an Int8Array", Int8Array.from(bytes)],
  ["an array", [...bytes]],
  ["undefined", undefined],
])("a comparison of bytes finds a difference: %s", (_, other) => {
  expect(bytes).not.toEqual(other);
  expect(other).not.toEqual(bytes);
  expect({ list: [bytes] }).not.toStrictEqual({ list: [other] });
  expect(new Map([[1, bytes]])).not.toEqual(new Map([[1, other]]));
});

test("equal bytes are recognised without iterating over them", () => {
  class OpaqueBytes extends Uint8Array {
    override [Symbol.iterator](): never {
      throw new Error("the comparison iterates over the bytes");
    }
  }
  expect(OpaqueBytes.of(1, 2, 3)).toEqual(OpaqueBytes.of(0, 1, 2, 3).subarray(1));
});

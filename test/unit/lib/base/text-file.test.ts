import { expect, test } from "vitest";
import { decodeText } from "../../../../src/lib/base/encoding/text-file.ts";
import { READABLE, UNREADABLE } from "../../../support/encodings.ts";

test.each(READABLE)("%s is decoded, with its line endings", (_, encode) => {
  for (const text of ["", "größe 数 😀\r\n\ufeff\ufffd\n"]) {
    expect(decodeText("FILE", encode(text))).toBe(text);
  }
});

test.each(READABLE.slice(1))("%s loses only its first mark", (_, encode) => {
  expect(decodeText("FILE", encode("\ufeffkey"))).toBe("\ufeffkey");
});

test.each(UNREADABLE)("%s is refused with the remedy, and is not quoted", (_, encode) => {
  const message = /^FILE (is not valid UTF-(8|16LE)|contains NUL bytes): save it as UTF-8$/;
  expect(() => decodeText("FILE", encode("sécret\n"))).toThrow(message);
});

test.each(UNREADABLE.slice(1))("%s is refused even if the text is ASCII", (_, encode) => {
  expect(() => decodeText("FILE", encode("invoices\n"))).toThrow("save it as UTF-8");
});

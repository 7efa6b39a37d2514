/** The escaping of users' text for terminals. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { escapeControls } from "../../../../src/lib/base/control-codes.ts";
import { property } from "../../../support/property.ts";

const text = fc.string({
  unit: fc.oneof(
    fc.integer({ min: 0, max: 0xa0 }).map((code) => String.fromCharCode(code)),
    fc.constantFrom(...'\\"u\u2028\u2029\u202a\u202d\u202e\u2066\u2069'),
    fc.string({ unit: "binary", minLength: 1, maxLength: 1 }),
  ),
});

property(
  "escaped text has no control code, and escaping it again changes nothing",
  fc.property(text, (given) => {
    const escaped = escapeControls(given);
    expect(escaped.replace(/[\u061c\u200e\u200f]/g, "")).not.toMatch(
      /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u,
    );
    expect(escapeControls(escaped)).toBe(escaped);
  }),
  { runs: 2_000 },
);

property(
  "an escaped line of JSON has the same value",
  fc.property(text, text, (name, value) => {
    const line = JSON.stringify([{ [name]: value }]);
    expect(JSON.parse(escapeControls(line))).toEqual(JSON.parse(line));
  }),
  { runs: 2_000 },
);

test.each([
  "C:\\new\\tables\\u001b",
  "👩\u200d👩\u200d👧 ❤\ufe0f 🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
  "می\u200cخواهم",
  "חשבונית\u200f 17",
  "ภาษา\u200bไทย",
  "Stra\u00adße\u00a0請求書",
])("ordinary text is unchanged: %s", (given) => {
  expect(escapeControls(given)).toBe(given);
});

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { decodeSegment, encodeRecord } from "../../../../src/app/archive/segments.ts";
import { toChange } from "../../../../src/app/changes.ts";
import { DEFINITION } from "../../../support/app-replica.ts";
import { fromHex, toHex } from "../../../support/decoding.ts";

const FILE = new URL("../../../fixtures/formats/archive.hex", import.meta.url);
const HEX = readFileSync(FILE, "utf8").replaceAll("\n", "");

test("a segment of format 1 is read, and written identically", () => {
  const { records } = decodeSegment("fixture", fromHex(HEX));
  expect(records.map(encodeRecord).map(toHex).join("")).toBe(HEX);
  expect(
    records.flatMap(({ after, items }) =>
      items.map((bytes) => toChange({ cursor: after, bytes }, DEFINITION)),
    ),
  ).toMatchObject([
    {
      command: "issue",
      numbers: [{ key: "invoices", start: 1n, count: 1 }],
      writes: [{ table: "invoices", key: "order-1", row: 1n }],
    },
  ]);
});

test("an unwritten sector counts as torn only in the last record", () => {
  expect(decodeSegment("fixture", fromHex(HEX).fill(0, 512)).tornBytes).toBe(512);
  expect(() => decodeSegment("fixture", fromHex(HEX).fill(0, 0, 512))).toThrow("byte 0");
});
